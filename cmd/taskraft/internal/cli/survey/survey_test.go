package survey

import (
	"context"
	"encoding/json"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/client"
)

func TestSlowFollowerIsNotStalled(t *testing.T) {
	for perEntry, want := range map[time.Duration]bool{2 * time.Second: true, time.Hour: false} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			if got := indexAdvances(t.Context(), 0, func(context.Context) uint64 { return uint64(time.Since(start) / perEntry) }); got != want {
				t.Errorf("with %v for an entry: advances is %t", perEntry, got)
			}
		})
	}
}

// The reason why a master does not respond is reported without the prefixes of the layers in
// between.
func TestUnreachableMasterHasShortError(t *testing.T) {
	c, err := client.New(client.Config{Masters: []string{"127.0.0.1:1"}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if m := QueryMaster(t.Context(), c, "127.0.0.1:1"); m.Error != "connection refused" {
		t.Errorf("got %q", m.Error)
	}
	if got := ShortError(errors.New("no colon in this"), queryTimeout); got != "no colon in this" {
		t.Errorf("got %q", got)
	}
}

// Scripts depend on this format in the output of `cluster status -o json`.
func TestMasterAsJSON(t *testing.T) {
	got, err := json.Marshal(Master{Name: "n1"})
	if want := `{"name":"n1","address":"","reachable":false,"lag":0}`; err != nil || string(got) != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}
