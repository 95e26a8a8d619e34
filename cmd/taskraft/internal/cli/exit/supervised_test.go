package exit

import (
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cluster/fault"
)

func TestUnitsRestartLikeTheSupervisor(t *testing.T) {
	for _, name := range []string{"taskraft-master", "taskraft-worker", "user/taskraft-worker"} {
		data, err := os.ReadFile("../../../../../deploy/systemd/" + name + ".service")
		if err != nil {
			t.Fatal(err)
		}
		unit := string(data)
		listed := regexp.MustCompile(`\nRestartPreventExitStatus=(.*78.*)`).FindStringSubmatch(unit)
		if listed == nil || !strings.Contains(unit, "\nRestart=always\n") || !strings.Contains(unit, "\nEnvironment="+SupervisedVariable+"=true\n") {
			t.Fatalf("%s does not restart after everything but a wrong setting", name)
		}
		for word := range strings.FieldsSeq(listed[1]) {
			if status, err := strconv.Atoi(word); err != nil || !PreventsRestart(status) {
				t.Errorf("%s stays down after status %s", name, word)
			}
		}
	}
}

func TestUnreachableJoinerIsRestarted(t *testing.T) {
	err := &fault.Error{Kind: fault.Identity, Err: fault.ErrUnreachable}
	if status := SupervisedStatus(err, Classify(err).Code); PreventsRestart(status) {
		t.Errorf("got status %d", status)
	}
}
