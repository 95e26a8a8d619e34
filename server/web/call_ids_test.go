package web_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"
)

// A numbered call is applied once, through whichever master it is sent, and its tasks need no
// idempotency keys.
func TestNumberedCallsAreAppliedOnce(t *testing.T) {
	masters := startMasters(t, 3)
	const client = "00112233445566778899aabbccddeeff"
	submit := func(m *testMaster, path, body, call string) string {
		t.Helper()
		return m.wantStatus(201, "POST", path, body, "Taskraft-Call", call).stringAt("id")
	}
	first := submit(masters[0], "/tasks", `{"cmd": "echo 1"}`, client+" 1 1")
	if again := submit(masters[1], "/tasks", `{"cmd": "echo 1"}`, client+" 1 1 again"); again != first {
		t.Errorf("the same call made tasks %s and %s", first, again)
	}
	if next := submit(masters[2], "/tasks", `{"cmd": "echo 1"}`, client+" 2 2"); next == first {
		t.Error("the next call returned the task of the first")
	}
	many := `{"tasks": [{"queue": "a"}, {"queue": "a"}]}`
	a := masters[1].wantStatus(201, "POST", "/v1/tasks:batch", many, "Taskraft-Call", client+" 3 3")
	b := masters[2].wantStatus(201, "POST", "/v1/tasks:batch", many, "Taskraft-Call", client+" 3 3 again")
	if !slices.Equal(a.body["ids"].([]any), b.body["ids"].([]any)) {
		t.Errorf("the same call made %s and %s", a.raw, b.raw)
	}
	masters[0].wantStatus(200, "POST", "/v1/tasks/"+first+":cancel", "", "Taskraft-Call", client+" 4 4")
	masters[0].wantStatus(200, "GET", "/v1/queues", "", "Taskraft-Call", client+" 5 5") // a read is safe to retry in any case

	masters[0].wantProblem(masters[0].call("POST", "/tasks", `{"cmd": "echo 1"}`, "Taskraft-Call", client+" 1 1 again"), 409, "CALL_FORGOTTEN", "")
	for _, bad := range []string{"1 1", client, client + " 0 1", client + " 2 3", client + " 1 1 twice", strings.Repeat("g", 32) + " 1 1", client + "00 1 1", client + " -1 1"} {
		masters[0].wantProblem(masters[0].call("POST", "/tasks", `{"cmd": "echo 1"}`, "Taskraft-Call", bad), 400, "MALFORMED_REQUEST", "32 hexadecimal digits")
	}
	masters[0].wantProblem(masters[0].call("POST", "/tasks", `{"cmd": "echo 1"}`, "Taskraft-Call", client+" 6 6", "Idempotency-Key", "a"), 400, "MALFORMED_REQUEST", "send only one")
}

// A follower numbers the requests that it forwards, even those that have an idempotency key.
func TestIdempotencyKeyWorksThroughAnyMaster(t *testing.T) {
	masters := startMasters(t, 3)
	for i, first := range masters {
		key := "key-" + strconv.Itoa(i)
		id := first.wantStatus(201, "POST", "/v1/tasks", `{"cmd": "echo 1"}`, "Idempotency-Key", key).stringAt("id")
		for _, m := range masters {
			if again := m.wantStatus(200, "POST", "/tasks", `{"cmd": "echo 1"}`, "Idempotency-Key", key).stringAt("id"); again != id {
				t.Errorf("%s made tasks %s and %s", key, id, again)
			}
			m.wantProblem(m.call("POST", "/v1/tasks", `{"cmd": "echo 2"}`, "Idempotency-Key", key), 422, "REQUEST_ID_CONFLICT", id)
		}
	}
}
