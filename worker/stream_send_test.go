package worker

import (
	"testing"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// recordingStream records the messages that a worker sends.
type recordingStream struct {
	grpc.BidiStreamingClient[taskraftv1.WorkerMessage, taskraftv1.MasterMessage]
	sent []*taskraftv1.WorkerMessage
}

func (s *recordingStream) Send(m *taskraftv1.WorkerMessage) error {
	s.sent = append(s.sent, m)
	return nil
}

// The number of withheld slots is sent even without a report, and no later than with the first
// report.
func TestWithheldSlotsAreSent(t *testing.T) {
	for _, tt := range []struct {
		withheld          uint32
		reports, messages int
	}{{2, 0, 1}, {0, 0, 1}, {2, 1, 1}, {2, maxBatchReports + 1, 2}} {
		var batch []*attempt
		for range tt.reports {
			batch = append(batch, new(attempt))
		}
		tape := new(recordingStream)
		err := (&stream{grpc: tape}).sendReports(batch, &taskraftv1.WorkerMessage{Withheld: &tt.withheld})
		if err != nil || len(tape.sent) != tt.messages {
			t.Errorf("%+v: %d messages, %v", tt, len(tape.sent), err)
		} else if m := tape.sent[0]; m.Withheld == nil || m.GetWithheld() != tt.withheld {
			t.Errorf("%+v: the first message does not say so", tt)
		}
	}
}
