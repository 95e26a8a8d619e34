package taskjson

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/client"
)

const jsonType = "application/json"

func TestDecode(t *testing.T) {
	commandTask := func(argv string) client.Task {
		return client.Task{Kind: "command", Payload: []byte(`{"argv":` + argv + `}`), ContentType: jsonType}
	}
	high := int32(3)
	tests := []struct {
		name, text string
		base, want client.Task
		doubt      string
	}{
		{name: "command line", text: `{"cmd": "echo 'a b' \"\\d\""}`, want: commandTask(`["echo","a b","\\d"]`)},
		{name: "command line of a follow-up", text: `{"onSuccess": [{"cmd": "echo done"}]}`, want: client.Task{OnSuccess: []client.Task{commandTask(`["echo","done"]`)}}},
		{name: "program of a follow-up", text: `{"on_dead": [{"argv": ["a"], "payload": null}]}`, want: client.Task{OnDead: []client.Task{commandTask(`["a"]`)}}},
		{name: "camel case", text: `{"after": [1], "afterPolicy": "AFTER_RUN"}`, want: client.Task{After: []uint64{1}, AfterRun: true}},
		{name: "policy against a flag", text: `{"after_policy": "cancel"}`, base: client.Task{AfterRun: true}},
		{name: "labels", text: `{"labels": {"tenant": 7, "version": 1.10, "vip": true}}`, want: client.Task{Labels: map[string]string{"tenant": "7", "version": "1.10", "vip": "true"}}},
		{name: "cells", text: `{"priority": "3", "max_attempts": "5", "after": "7,8", "timeout": "5m"}`, want: client.Task{Priority: &high, MaxAttempts: 5, After: []uint64{7, 8}, Timeout: 5 * time.Minute}},
		{name: "text", text: `{"text": "test"}`, want: client.Task{Payload: []byte("test")}},
		{name: "JSON", text: `{"json": "test"}`, want: client.Task{Payload: []byte(`"test"`), ContentType: jsonType}},
		{name: "unique until the start", text: `{"unique_key": 7, "unique_until": "start"}`, want: client.Task{UniqueKey: "7", UniqueUntilStart: true}},
		{name: "broadcast", text: `{"broadcast": {"require": "any", "deadline": "1m"}}`, want: client.Task{Broadcast: &client.Broadcast{Require: 1, Deadline: time.Minute}}},
		{name: "a word as base64", text: `{"payload": "test"}`, want: client.Task{Payload: []byte("\xb5\xeb\x2d")}, doubt: `payload: "test" is decoded as base64`},
		{name: "in the past", text: `{"run_at": "2001-01-05T09:00:00Z"}`, want: client.Task{RunAt: time.Date(2001, 1, 5, 9, 0, 0, 0, time.UTC)}, doubt: "run_at: 2001-01-05T09:00:00Z is in the past"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got, warnings, err := Decode([]byte(tt.text), tt.base)
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(tt.want, got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
			if got := strings.Join(warnings, "; "); (got == "") != (tt.doubt == "") || !strings.HasPrefix(got, tt.doubt) {
				t.Errorf("doubts %q, want %q", got, tt.doubt)
			}
		})
	}
}

// Decode rejects values that a client.Task cannot represent, instead of dropping them.
func TestDecodeRejectsUnrepresentableValues(t *testing.T) {
	for text, want := range map[string]string{
		`{"timeout": 0}`:                                "timeout: got 0s, want at least 1ms",
		`{"max_attempts": 0}`:                           "max_attempts: got 0, want 1 to 100",
		`{"backoff": {"max": "0s"}}`:                    "backoff.max: got 0s",
		`{"unique_until": "start"}`:                     "unique_until: given without unique_key",
		`{"after_policy": 7}`:                           "after_policy: got 7, want cancel or run",
		`{"unique_key": "k", "unique_until": 7}`:        "unique_until: got 7, want terminal, start or resolved",
		`{"on_dead": [{}, {"retain": "0s"}]}`:           "on_dead[1].retain: got 0s, want at least 1s",
		`{"on_success": [{"kind": "k", "cmd": "a|b"}]}`: "on_success[0].cmd: ",
	} {
		if got, _, err := Decode([]byte(text), client.Task{}); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: got %v and error %v, want %q", text, got, err, want)
		}
	}
}
