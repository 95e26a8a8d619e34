package taskinput

import (
	"slices"
	"testing"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestInvalidReportsDoNotFailAHeartbeat(t *testing.T) {
	for _, report := range []string{
		`"progress": [{"task": 1, "done": 0.5, "total": 12.5}]`,
		`"progress": [{"task": 1, "done": -1, "total": 3}]`,
		`"progress": [{"task": 1, "message": {"rows": 3}}]`,
		`"progress": [{"task": 1, "message": "\udc80"}]`,
		`"output": [{"task": 1, "data": 17.5}]`,
		`"running": 3`,
	} {
		heartbeat := new(taskraftv1.HeartbeatRequest)
		if _, err := Unmarshal([]byte(`{`+report+`, "held": [7]}`), heartbeat); err != nil || !slices.Equal(heartbeat.GetHeld(), []uint64{7}) {
			t.Errorf("%s: %v, %v", report, heartbeat, err)
		}
		message := new(taskraftv1.WorkerMessage)
		if _, err := Unmarshal([]byte(`{`+report+`, "heartbeat": {"seq": 7}}`), message); err != nil || message.GetHeartbeat().GetSeq() != 7 {
			t.Errorf("%s: %v, %v", report, message, err)
		}
	}
	if _, err := Unmarshal([]byte(`{"held": [0.5]}`), new(taskraftv1.HeartbeatRequest)); err == nil {
		t.Error("an invalid fencing token is accepted")
	}
}
