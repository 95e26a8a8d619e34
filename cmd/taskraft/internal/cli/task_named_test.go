package cli

import (
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

func TestCommandsTakeARequestID(t *testing.T) {
	c := newScriptedCluster(t)
	c.do("submit --kind a --request-id order-1", "1", "")
	c.do("submit --kind a --request-id order-2", "2", "")
	c.do("submit --kind b --request-id order-2", "3", "")
	c.want("task get --request-id order-1 -o name", exit.OK, "1\n")
	c.want("task get --request-id order-2 --kind b -o name", exit.OK, "3\n")
	c.want("task get --request-id order-2", exit.Conflict, "", "request id")
	c.want("task get --request-id order-3", exit.NotFound, "", "order-3")
	c.want("task get 1 --request-id order-1", exit.Usage, "", "cannot be combined")
	c.want("task cancel --request-id order-2", exit.Conflict, "", "request id")
	c.want("task cancel --request-id order-3", exit.NotFound, "", "order-3")
	c.want("task cancel --request-id order-1 --label a=b", exit.Usage, "", "names one task")
	c.want("task cancel --request-id order-1 -o name", exit.OK, "1\n")
	c.want("task retry --request-id order-1 -o name", exit.OK, "1\n")
	c.want("task update --request-id order-2 --kind b --priority 5 -o name", exit.OK, "3\n")
	c.want("task cancel --request-id order-1 -o name", exit.OK, "1\n")
	c.want("task list --state cancelled -o name", exit.OK, "1\n")
	c.want("task result --request-id order-1 --for 10s", exit.Cancelled, "")
	c.want("task delete --request-id order-1", exit.OK, "", "task 1 deleted")
}

func TestWorkerRejectsLimitsWithoutEffect(t *testing.T) {
	for want, flag := range map[string]string{
		"does not serve": "--queue-slots=video=2", "without a rate": "--burst=sync=5", "not a rate": "--rate=sync=fast", "sync=0": "--max-running=sync=0",
		"1 to 255": "--retry-on-exit=0",
	} {
		run(t, "worker", "run", "--allow-command=true", flag).wantCode(t, exit.Usage, want)
	}
}
