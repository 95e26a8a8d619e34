package metrics

import (
	"slices"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
)

type agedNode struct {
	fakeNode
	age time.Duration
}

func (n agedNode) StateAge() time.Duration { return n.age }

func TestAMasterThatIsCutOffExportsNoState(t *testing.T) {
	for age, wantsState := range map[time.Duration]bool{30 * time.Second: true, time.Minute: false} {
		families, err := Gatherer(agedNode{age: age}).Gather()
		if err != nil {
			t.Fatal(err)
		}
		has := func(name string) bool {
			return slices.ContainsFunc(families, func(f *dto.MetricFamily) bool { return f.GetName() == name })
		}
		if has("taskraft_sessions") != wantsState || !has("taskraft_raft_term") {
			t.Errorf("after %v: got the state's metrics: %v, and the node's: %v", age, has("taskraft_sessions"), has("taskraft_raft_term"))
		}
	}
}
