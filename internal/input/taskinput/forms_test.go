package taskinput

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// lenientForms pairs hand-written tasks with their equivalents in protobuf's mapping.
var lenientForms = []struct{ name, text, clean string }{
	{"nothing", ` {} `, `{}`},
	{"empty texts", `{"cmd": "", "kind": "k", "payload": "", "text": "", "timeout": "1m"}`, `{"kind": "k", "timeout": "60s"}`},
	{"byte order mark", "\ufeff" + `{"queue": "a"}`, `{"queue": "a"}`},
	{"camel case", `{"maxAttempts": 3, "afterPolicy": "AFTER_RUN", "requestId": "r"}`, `{"max_attempts": 3, "after_policy": "AFTER_RUN", "request_id": "r"}`},
	{"null leaves out", `{"priority": null, "payload": null, "text": null, "on_dead": null, "cmd": "a"}`, `{"cmd": "a"}`},
	{"durations", `{"timeout": "5m", "delay": "1h30m", "retain": "300s", "expires_in": "1d"}`, `{"timeout": "300s", "delay": "5400s", "retain": "300s", "expires_in": "86400s"}`},
	{"durations in words", `{"timeout": "90 min", "delay": 0, "retain": "2 days", "expires_in": "1h 30m"}`, `{"timeout": "5400s", "delay": "0s", "retain": "172800s", "expires_in": "5400s"}`},
	{"backoff", `{"backoff": {"base": "1s", "max": "10m"}}`, `{"backoff": {"base": "1s", "max": "600s"}}`},
	{"time with a blank", `{"run_at": "2026-12-24 18:00:00+00:00"}`, `{"run_at": "2026-12-24T18:00:00Z"}`},
	{"time of date +%FT%T%z", `{"run_at": "2026-12-24t18:00:00.5+0100"}`, `{"run_at": "2026-12-24T17:00:00.5Z"}`},
	{"labels", `{"labels": {"v": 1.10, "n": 7, "t": true, "long": 12345678901234567890123, "s": "1.10"}}`, `{"labels": {"v": "1.10", "n": "7", "t": "true", "long": "12345678901234567890123", "s": "1.10"}}`},
	{"numbers as texts", `{"unique_key": 20261227, "kind": 7, "request_id": 1e3, "require": {"gpu": 1}}`, `{"unique_key": "20261227", "kind": "7", "request_id": "1e3", "require": {"gpu": "1"}}`},
	{"texts as numbers", `{"priority": "+3", "max_attempts": " 5 ", "after": ["7", 8]}`, `{"priority": 3, "max_attempts": 5, "after": ["7", "8"]}`},
	{"a minus from a page", `{"priority": "−5"}`, `{"priority": -5}`},
	{"words of enums", `{"unique_key": "k", "unique_until": "start", "after_policy": "run"}`, `{"unique_key": "k", "unique_until": "UNIQUE_UNTIL_START", "after_policy": "AFTER_RUN"}`},
	{"numbers of enums", `{"timeout": "5m", "unique_until": 2, "after_policy": 2}`, `{"timeout": "300s", "unique_until": 2, "after_policy": 2}`},
	{"broadcast", `{"broadcast": {"selector": {"zone": 1}, "require": "any", "deadline": "1m", "late_joiners": "TRUE"}}`, `{"broadcast": {"selector": {"zone": "1"}, "require": 1, "deadline": "60s", "late_joiners": true}}`},
	{"broadcast to all", `{"broadcast": {"require": "all"}}`, `{"broadcast": {"require": 0}}`},
	{"one for a list", `{"after": 7, "on_dead": {"kind": "k"}}`, `{"after": ["7"], "on_dead": [{"kind": "k"}]}`},
	{"lists in cells", `{"after": "7,8", "after_items": "[0, 1]", "labels": "{\"a\": 1}"}`, `{"after": ["7", "8"], "after_items": [0, 1], "labels": {"a": "1"}}`},
	{"text", `{"text": "test", "timeout": "5m"}`, `{"payload": "dGVzdA==", "timeout": "300s"}`},
	{"text of a number", `{"text": 1.10}`, `{"payload": "MS4xMA=="}`},
	{"text with escapes", `{"text": "k\u00f6ln \ud83d\ude00\n"}`, `{"payload": "a8O2bG4g8J+YgAo="}`},
	{"JSON payload", `{"payload": {"b": 1.0, "a" :[ 1 ]}}`, `{"payload": "eyJiIjogMS4wLCAiYSIgOlsgMSBdfQ==", "content_type": "application/json"}`},
	{"JSON number", `{"payload": 12345678901234567890123}`, `{"payload": "MTIzNDU2Nzg5MDEyMzQ1Njc4OTAxMjM=", "content_type": "application/json"}`},
	{"JSON in a text", `{"payload": "{\"to\": \"ann\"}"}`, `{"payload": "eyJ0byI6ICJhbm4ifQ==", "content_type": "application/json"}`},
	{"json", `{"json": "hi"}`, `{"payload": "ImhpIg==", "content_type": "application/json"}`},
	{"json null", `{"json": null}`, `{"payload": "bnVsbA==", "content_type": "application/json"}`},
	{"json of another type", `{"content_type": "application/geo+json", "json": []}`, `{"payload": "W10=", "content_type": "application/geo+json"}`},
	{"base64 in lines", `{"payload": "aGVs\nbG8=\n"}`, `{"payload": "aGVsbG8="}`},
	{"argv", `{"argv": ["sleep", 1.50, true, "a&b"]}`, `{"kind": "command", "payload": "eyJhcmd2IjpbInNsZWVwIiwiMS41MCIsInRydWUiLCJhJmIiXX0=", "content_type": "application/json"}`},
	{"argv with its kind", `{"kind": "command", "argv": ["a"]}`, `{"kind": "command", "payload": "eyJhcmd2IjpbImEiXX0=", "content_type": "application/json"}`},
	{"cmd as a list", `{"cmd": ["a"]}`, `{"kind": "command", "payload": "eyJhcmd2IjpbImEiXX0=", "content_type": "application/json"}`},
	{
		"follow-ups", `{"on_success": [{"argv": ["a"], "timeout": "5m"}], "on_dead": [{"json": 1}, {"text": "hi"}]}`,
		`{"on_success": [{"kind": "command", "payload": "eyJhcmd2IjpbImEiXX0=", "content_type": "application/json", "timeout": "300s"}],
		  "on_dead": [{"payload": "MQ==", "content_type": "application/json"}, {"payload": "aGk="}]}`,
	},
}

func TestLenientFormsMatchProtobufMapping(t *testing.T) {
	for _, tt := range lenientForms {
		t.Run(tt.name, func(t *testing.T) {
			want := new(taskraftv1.TaskSpec)
			if err := protojson.Unmarshal([]byte(tt.clean), want); err != nil {
				t.Fatal(err)
			}
			got := new(taskraftv1.TaskSpec)
			warnings, err := Unmarshal([]byte(tt.text), got)
			if err != nil || len(warnings) > 0 {
				t.Fatalf("error %v, warnings %q", err, warnings)
			}
			if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

func TestLenientFormsInOtherMessages(t *testing.T) {
	for _, tt := range []struct {
		name, text, clean string
		m                 proto.Message
	}{
		{"queue", `{"timeout": "5m", "rate": {"tokens": "10", "period": "1m"}, "selfFence": "true"}`, `{"timeout": "300s", "rate": {"tokens": 10, "period": "60s"}, "self_fence": true}`, new(taskraftv1.QueueSettings)},
		{
			"schedule", `{"name": "n", "spec": {"cron": "@daily", "overlap": "cancel_old", "misfire": "skip", "task": {"argv": ["a"]}}}`,
			`{"name": "n", "spec": {"cron": "@daily", "overlap": "OVERLAP_CANCEL_OLD", "misfire": "MISFIRE_SKIP",
			  "task": {"kind": "command", "payload": "eyJhcmd2IjpbImEiXX0=", "content_type": "application/json"}}}`, new(taskraftv1.CreateScheduleRequest),
		},
		{"batch", `{"tasks": [{"payload": {}}], "batch": {"followUp": {"text": "a"}}}`, `{"tasks": [{"payload": "e30=", "content_type": "application/json"}], "batch": {"follow_up": [{"payload": "YQ=="}]}}`, new(taskraftv1.SubmitBatchRequest)},
		{"result", `{"completion": {"task": 1, "result": {"n": 1}}}`, `{"completion": {"task": "1", "result": "eyJuIjogMX0=", "content_type": "application/json"}}`, new(taskraftv1.CompleteTaskRequest)},
		{"results", `{"completions": [{"task": 1, "result": {"n": 1}}], "failures": [{"task": 2, "retryAfter": "1m"}]}`, `{"completions": [{"task": "1", "result": "eyJuIjogMX0=", "content_type": "application/json"}], "failures": [{"task": "2", "retry_after": "60s"}]}`, new(taskraftv1.ReportTasksRequest)},
		{"mask", `{"settings": {"timeout": "5m"}, "update_mask": "timeout,maxTasks"}`, `{"settings": {"timeout": "300s"}, "update_mask": "timeout,maxTasks"}`, new(taskraftv1.UpdateQueueRequest)},
		{"consistency", `{"id": 1, "consistency": "stale"}`, `{"id": "1", "consistency": "STALE"}`, new(taskraftv1.GetTaskRequest)},
	} {
		t.Run(tt.name, func(t *testing.T) {
			want := proto.Clone(tt.m)
			if err := protojson.Unmarshal([]byte(tt.clean), want); err != nil {
				t.Fatal(err)
			}
			if _, err := Unmarshal([]byte(tt.text), tt.m); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(want, tt.m, protocmp.Transform()); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

func TestInvalidTasksAreRejected(t *testing.T) {
	for text, want := range map[string]string{
		`{"qeue": "a"}`:                                        `unknown key "qeue" (did you mean queue?)`,
		`{"command": "date"}`:                                  `unknown key "command" (did you mean cmd?)`,
		`{"on_success": [{"max-attempt": 3}]}`:                 `on_success[0]: unknown key "max-attempt" (did you mean max_attempts?)`,
		`{"colour": 1}`:                                        `unknown key "colour", want one of after, after_items`,
		`{"retain": "1h", "retain": "2h"}`:                     `retain: duplicate key`,
		`{"maxAttempts": 1, "max_attempts": 2}`:                `max_attempts: duplicate key`,
		`{"labels": {"a": "1", "a": "2"}}`:                     `labels.a: duplicate key`,
		`{"labels": {"a": null}}`:                              `labels.a: got null, want text`,
		`{"labels": {"a": {"b": 1}}}`:                          `labels.a: got an object, want text`,
		`{"labels": "a=b"}`:                                    `labels: got "a=b", want an object like {"name": "value"}`,
		`{"timeout": "soon"}`:                                  `timeout: got "soon": not a duration with a unit, want ms, s, m, h, d or w`,
		`{"timeout": 300}`:                                     `timeout: got 300: not a duration with a unit`,
		`{"on_success": [{}, {"backoff": {"max": "1 year"}}]}`: `on_success[1].backoff.max: got "1 year": not a duration`,
		`{"run_at": "2026-12-24 18:00"}`:                       `run_at: got "2026-12-24 18:00": a time without a zone, want 2026-12-24T18:00:00Z`,
		`{"run_at": "2026-12-24T18:00:00Z", "delay": "5m"}`:    `delay: given together with run_at, want one of them`,
		`{"priority": "high"}`:                                 `priority: got "high", want a whole number`,
		`{"priority": 99999999999}`:                            `priority: got 99999999999, want a whole number from -100 to 100`,
		`{"priority": ""}`:                                     `priority: got "", want a whole number`,
		`{"after": ""}`:                                        `after: got "", want a list like [7, 8]`,
		`{"after": "7 8"}`:                                     `after: got "7 8", want a list`,
		`{"after": [1, "x"]}`:                                  `after[1]: got "x", want a whole number, 0 or more`,
		`{"after_policy": "always"}`:                           `after_policy: got "always", want cancel or run`,
		`{"after_policy": "1"}`:                                `after_policy: got "1", want cancel or run`,
		`{"broadcast": {"late_joiners": "maybe"}}`:             `broadcast.late_joiners: got "maybe", want true or false`,
		`{"broadcast": {"require": "most"}}`:                   `broadcast.require: got "most", want all, any or a number of workers`,
		`{"backoff": "1s"}`:                                    `backoff: got "1s", want an object like {"base": "1s", "max": "10m"}`,
		`{"on_dead": ["echo"]}`:                                `on_dead[0]: got "echo", want an object like`,
		`{"payload": "not base64!"}`:                           `payload: got "not base64!", want base64, or the key "text" for the text itself`,
		`{"payload": {}, "text": "a"}`:                         `text: given together with payload, want one of them`,
		`{"cmd": "a", "argv": ["a"]}`:                          `argv: given together with cmd`,
		`{"json": null, "cmd": "a"}`:                           `cmd: given together with json`,
		`{"text": {"a": 1}}`:                                   `text: got an object, want text, or the key "json" for any value`,
		`{"text": "\ud800"}`:                                   `text: got "\ud800", half of a surrogate pair`,
		`{"argv": "echo hi"}`:                                  `argv: got "echo hi", want a list like ["echo", "hello"], or the key "cmd" for a command line`,
		`{"cmd": "", "queue": "a"}`:                            `cmd: got "", want a program and its arguments`,
		`{"argv": []}`:                                         `argv: want a program and its arguments`,
		`{"argv": ["a", null]}`:                                `argv[1]: got null, want text`,
		`{"argv": ["a"], "kind": "send"}`:                      `argv: given together with kind "send"`,
		`{"argv": ["a"], "content_type": "text/plain"}`:        `argv: given together with content_type "text/plain"`,
		`{"on_dead": [{"cmd": "a | b"}]}`:                      `on_dead[0].cmd: got "a | b": commands run without a shell`,
		`{"cmd": "a", "kind": "send"}`:                         `cmd: it sets kind, payload and content_type`,
		`[]`:                                                   `got a list, want an object like {"queue": "mail", "cmd": "echo hello"}`,
		`{"queue": `:                                           `the JSON ends within a value, after 10 bytes`,
		"{\n \"queue\": 'a'}":                                  `not JSON (line 2:11): invalid character '\''`,
		`{} {}`:                                                `not JSON (line 1:4)`,
		"":                                                     `the JSON ends within a value`,
		"{\"payload\": {\"city\": \"K\xf6ln\"}}":               `not UTF-8 (line 1:24)`,
		strings.Repeat(`{"onDead":`, 16) + `{"timeout": "5m"}` + strings.Repeat("}", 16): strings.Repeat("onDead.", 15) + `onDead: objects are nested more than 16`,
	} {
		if spec, _, err := ParseTask([]byte(text)); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s\n got %v %v\nwant %s", text, spec, err, want)
		}
	}
}

func TestUnknownKeysOfOtherMessages(t *testing.T) {
	_, err := Unmarshal([]byte(`{"name": "n", "cron": "@daily"}`), new(taskraftv1.CreateScheduleRequest))
	bad, ok := errors.AsType[*Error](err)
	if !ok || bad.Field != "cron" || err.Error() != `unknown key "cron" (did you mean spec.cron?)` {
		t.Errorf("got %#v", err)
	}
}

func TestWarnings(t *testing.T) {
	for text, want := range map[string]string{
		`{"payload": "test"}`:                                     `payload: "test" is decoded as base64, to the bytes b5 eb 2d; use the key "text" for the text itself`,
		`{"payload": "test\nword"}`:                               `payload: "testword"`,
		`{"payload": "report42"}`:                                 `payload: "report42"`,
		`{"payload": "Test"}`:                                     `payload: "Test"`,
		`{"payload": "HelloWorld12"}`:                             `payload: "HelloWorld12"`,
		`{"payload": "20261224"}`:                                 `payload: "20261224"`,
		`{"payload": "2026-12-24"}`:                               `payload: "2026-12-24"`,
		`{"payload": "550e8400-e29b-41d4-a716-446655440000"}`:     `payload: "550e8400`,
		`{"payload": "d41d8cd98f00b204e9800998ecf8427e"}`:         `payload: "d41d8cd9`,
		`{"payload": "` + strings.Repeat("deadbeef", 1000) + `"}`: `payload: "` + strings.Repeat("deadbeef", 7) + `dead"… is decoded as base64, to the bytes 75 e6 9d 6d e7 9f 75 e6 …; use`,
		`{"on_dead": [{"payload": "user12"}]}`:                    `on_dead[0].payload: "user12"`,
		`{"json": "{\"a\": 1}"}`:                                  `json: the text "{\"a\": 1}" is kept as a string; use the key "payload" for the JSON in it`,
		`{"payload": "aGVsbG8="}`:                                 "",
		`{"payload": "aGVsbG8h"}`:                                 "",
		`{"payload": "CgVoZWxsbxIDCMgB"}`:                         "", // a protobuf message
		`{"payload": "iVBORw0KGgoAAAANSUhEUgAA"}`:                 "", // a PNG image
		`{"payload": "AAAAAAAAAAE="}`:                             "",
		`{"text": "test"}`:                                        "",
		`{"payload": "AAAA", "content_type": "image/x"}`:          "",
	} {
		if _, err := UnmarshalStrict([]byte(text), new(taskraftv1.TaskSpec)); (err != nil) != strings.Contains(want, "payload: ") {
			t.Errorf("%s in a file: got the error %v", text, err)
		}
		spec := new(taskraftv1.TaskSpec)
		warnings, err := Unmarshal([]byte(text), spec)
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		if got := strings.Join(warnings, "\n"); (got == "") != (want == "") || !strings.HasPrefix(got, want) {
			t.Errorf("%s: warnings %q, want %q; payload % x", text, warnings, want, spec.GetPayload())
		}
	}
	done := new(taskraftv1.CompleteTaskRequest)
	warnings, err := Unmarshal([]byte(`{"completion": {"result": "done"}}`), done)
	if want := `write "ZG9uZQ==" for the text itself`; err != nil || len(warnings) != 1 || !strings.HasSuffix(warnings[0], want) {
		t.Errorf("error %v, warnings %q, want %q", err, warnings, want)
	}
}

func TestEveryFieldKindIsSupported(t *testing.T) {
	protoregistry.GlobalFiles.RangeFilesByPackage("taskraft.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Messages().Len() {
			fields := file.Messages().Get(i).Fields()
			for j := range fields.Len() {
				f := fields.Get(j)
				if _, known := scalarKinds[f.Kind()]; !known && f.Message() == nil && f.Enum() == nil {
					t.Errorf("%s is of kind %s", f.FullName(), f.Kind())
				}
			}
		}
		for i := range file.Enums().Len() {
			if p := enumPrefix(file.Enums().Get(i)); p != "" && !strings.HasSuffix(p, "_") {
				t.Errorf("the words of %s begin with %q", file.Enums().Get(i).FullName(), p)
			}
		}
		return true
	})
}
