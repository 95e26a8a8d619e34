package taskinput

import (
	"encoding/json"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// stricterErrorPattern matches the errors for input that protojson accepts, but that a master would
// reject later or run as an empty task.
var stricterErrorPattern = regexp.MustCompile(`given together|depth|cmd: got ""`)

// checkAgreesWithProtojson decodes text with both protojson and the lenient reader, and reports
// whether the reader accepts it. Input that protojson accepts must have the same meaning for the
// reader. Input that only the reader accepts must survive a round trip through protojson.
func checkAgreesWithProtojson(t *testing.T, text string) (accepted bool) {
	t.Helper()
	strict, spec := new(taskraftv1.TaskSpec), new(taskraftv1.TaskSpec)
	strictErr := protojson.Unmarshal([]byte(text), strict)
	if err := validateJSON([]byte(text)); err != nil {
		if strictErr == nil {
			t.Errorf("%q: protobuf takes it, and we do not: %v", text, err)
		}
		return false
	}
	err := new(reader).readMessage("", []byte(strings.TrimSpace(text)), spec.ProtoReflect())
	checkFastPayloadAgrees(t, text, spec, err)
	switch {
	case strictErr == nil && err != nil && !stricterErrorPattern.MatchString(err.Error()):
		t.Errorf("%q: protobuf takes it, and we do not: %v", text, err)
	case strictErr == nil && err == nil:
		if diff := cmp.Diff(strict, spec, protocmp.Transform()); diff != "" {
			t.Errorf("%q (-protobuf +reader):\n%s", text, diff)
		}
	case err == nil:
		clean, err := protojson.Marshal(spec)
		again := new(taskraftv1.TaskSpec)
		if err != nil || protojson.Unmarshal(clean, again) != nil {
			t.Errorf("%q: became %v, which has no clean form: %v", text, spec, err)
		} else if diff := cmp.Diff(spec, again, protocmp.Transform()); diff != "" {
			t.Errorf("%q (-first +again):\n%s", text, diff)
		}
	}
	return err == nil
}

// checkFastPayloadAgrees checks that readWithPayload accepts valid JSON only if the lenient reader
// decodes it to the same task, without warnings. want and wantErr are that reader's results.
func checkFastPayloadAgrees(t *testing.T, text string, want *taskraftv1.TaskSpec, wantErr error) {
	t.Helper()
	got := new(taskraftv1.TaskSpec)
	if payload, rest := cutPayload(nil, []byte(text)); payload.key == "" || !readWithPayload(payload, rest, got) {
		return
	}
	r := new(reader)
	_ = r.readMessage("", []byte(strings.TrimSpace(text)), new(taskraftv1.TaskSpec).ProtoReflect()) // its error is wantErr
	if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" || wantErr != nil || len(r.warnings) > 0 {
		t.Errorf("%q: error %v, warnings %q (-reader +fast):\n%s", text, wantErr, r.warnings, diff)
	}
}

// The test combines random keys with random values, whether or not they fit.
func TestRandomTasks(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	keys := append(validKeys(specDescriptor), "maxAttempts", "onDead", "afterItems", "no_key", "k\\u0069nd", "")
	payloadKeys := []string{"payload", "json", "text", "argv"}
	values := []string{
		`null`, `true`, `0`, `-1`, `7`, `1.0`, `5e0`, `1.10`, `99999999999`, `1e400`, `""`, `"a"`, `"7"`, `"7,8"`, `"5m"`, `"300s"`, `"1.5s"`, `"aGk="`, `"test"`, `"\u00e9"`, `"\ud800"`,
		`"AFTER_RUN"`, `"run"`, `"start"`, `2`, `"2026-12-24T18:00:00Z"`, `[]`, `[1, "2"]`, `["a", 1]`, `[null]`, `{}`, `{"a": "b"}`, `{"a": 1, "a": 2}`, `"{\"a\": 1}"`,
		`{"base": "1s", "max": "5m"}`, `{"selector": {"a": "b"}, "require": "any"}`, `[{"kind": "k"}]`, `[{"cmd": ""}]`, `[{"payload": "test"}]`, `[{"cmd": "a b"}, {"json": [1]}]`,
	}
	accepted := 0
	const rounds = 20_000
	for range rounds {
		var members []string
		for range rng.IntN(3) + 1 {
			members = append(members, `"`+keys[rng.IntN(len(keys))]+`": `+values[rng.IntN(len(values))])
		}
		if rng.IntN(2) == 0 {
			members[0] = `"` + payloadKeys[rng.IntN(len(payloadKeys))] + `": ` + values[rng.IntN(len(values))]
			rng.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
		}
		if checkAgreesWithProtojson(t, "{"+strings.Join(members, ", ")+"}") {
			accepted++
		}
	}
	if accepted < rounds/20 || accepted > rounds*3/4 {
		t.Errorf("%d of %d texts are taken: the test finds little", accepted, rounds)
	}
}

func FuzzUnmarshal(f *testing.F) {
	for _, tt := range lenientForms {
		f.Add(tt.text)
		f.Add(tt.clean)
	}
	f.Fuzz(func(t *testing.T, text string) { checkAgreesWithProtojson(t, text) })
}

// FuzzCut checks that members and elements split JSON as encoding/json does.
func FuzzCut(f *testing.F) {
	for _, s := range []string{`{"a": [1, {"b": "]"}], "c\"": "\\"}`, ` [ 1 , "a" ,null, {} ] `, `[[],[ ]]`, `{"":{"":-1e5}}`} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		raw := strings.TrimSpace(s)
		if !json.Valid([]byte(s)) || (raw[0] != '{' && raw[0] != '[') {
			return
		}
		var got []string
		if raw[0] == '{' {
			for key, value := range members([]byte(raw)) {
				got = append(got, string(key)+":"+string(value))
			}
			raw = "{" + strings.Join(got, ",") + "}"
		} else {
			for _, value := range elements([]byte(raw)) {
				got = append(got, string(value))
			}
			raw = "[" + strings.Join(got, ",") + "]"
		}
		var before, after any
		if err := json.Unmarshal([]byte(s), &before); err != nil {
			return // a number out of range
		}
		if err := json.Unmarshal([]byte(raw), &after); err != nil {
			t.Fatalf("%q was cut to %q: %v", s, raw, err)
		}
		if diff := cmp.Diff(before, after); diff != "" {
			t.Errorf("%q (-before +after):\n%s", s, diff)
		}
	})
}
