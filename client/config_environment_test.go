package client_test

import (
	"slices"
	"testing"

	"github.com/taskraft/taskraft/client"
)

func TestConfigIsCompletedFromTheEnvironment(t *testing.T) {
	t.Setenv("TASKRAFT_MASTERS", "n1,n2:7410")
	t.Setenv("TASKRAFT_TOKEN_FILE", "app.jwt")
	t.Setenv("TASKRAFT_CA_FILE", "ca.pem")
	got, err := client.Config{}.WithEnvironment()
	if err != nil || !slices.Equal(got.Masters, []string{"n1:7400", "n2:7410"}) || got.TokenFile != "app.jwt" || got.CAFile != "ca.pem" {
		t.Errorf("got %+v, %v", got, err)
	}
	got, err = client.DefaultConfig().WithEnvironment()
	if err != nil || !slices.Equal(got.Masters, []string{"n1:7400", "n2:7410"}) {
		t.Errorf("from the default configuration: got %+v, %v", got, err)
	}
	got, err = client.Config{Token: "own"}.WithEnvironment()
	if err != nil || got.Token != "own" || got.TokenFile != "" {
		t.Errorf("with a token of its own: got %+v, %v", got, err)
	}
}
