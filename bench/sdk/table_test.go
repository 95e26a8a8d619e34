package sdk

import (
	"strings"
	"testing"
)

func TestTable(t *testing.T) {
	other := onRedis("Other", "other", "always")
	c := Comparison{Name: "x", systems: []system{taskraftSystem, other}, scenarios: []scenario{
		{name: "time", title: "T", isLatency: true}, {name: "rate", title: "R"}, {name: "ours", title: "O", peerScenario: "rate"},
	}}
	runs := []Run{
		{1, taskraftSystem.title, "T", 9, ""},
		{2, taskraftSystem.title, "T", 1, ""},
		{3, taskraftSystem.title, "T", 2, ""},
		{1, other.title, "T", 3, ""},
		{1, taskraftSystem.title, "R", 100, ""},
		{2, taskraftSystem.title, "R", 300, ""},
		{1, other.title, "R", 400, ""},
		{1, taskraftSystem.title, "O", 800, ""},
	}
	var out strings.Builder
	if err := c.WriteTable(&out, runs); err != nil {
		t.Fatal(err)
	}
	_, rows, _ := strings.Cut(out.String(), "\n")
	if got, want := strings.Join(strings.Fields(rows), " "), "T 2.00 ms 3.00 ms 1.50 R 200/s 400/s 0.50 O 800/s 400/s 2.00"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
