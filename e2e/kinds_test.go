package e2e

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// TestKindStatisticsSurviveFailover reads the same statistics from the next leader, and from the
// old leader after it has restarted. After a snapshot, a restarted master covers less time.
func TestKindStatisticsSurviveFailover(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	ctx := withTimeout(t, 3*time.Minute)
	old, err := c.Leader(ctx)
	must(t, err)
	runKinds(t, "http://"+old.HTTP)
	cl := newClient(t, c.Addrs())
	before, err := cl.Kinds(ctx, client.KindFilter{Queue: "mail"})
	must(t, err)
	if len(before.GetKinds()) != 2 {
		t.Fatalf("before the failover: %v", before)
	}
	checkSame := func(when string, got *taskraftv1.ListKindsResponse) {
		t.Helper()
		ignoreRate := protocmp.IgnoreFields(&taskraftv1.KindStats{}, "rate")
		if diff := cmp.Diff(before.GetKinds(), got.GetKinds(), protocmp.Transform(), ignoreRate, cmpopts.EquateApprox(1e-9, 0)); diff != "" {
			t.Errorf("%s:\n%s", when, diff)
		}
	}
	restartAndRead := func() *taskraftv1.ListKindsResponse {
		t.Helper()
		must(t, old.Start())
		must(t, c.AwaitCatchUp(ctx, old))
		report := new(taskraftv1.ListKindsResponse)
		body, err := json.Marshal(mustHTTP(t, 200, "GET", "http://"+old.HTTP+"/v1/kinds?queue=mail&consistency=stale", "").body)
		must(t, err)
		must(t, protojson.Unmarshal(body, report))
		return report
	}

	must(t, old.Kill())
	after, err := cl.Kinds(ctx, client.KindFilter{Queue: "mail"})
	must(t, err)
	checkSame("on the next leader", after)
	checkSame("after a replay of the log", restartAndRead())

	// The connection of cl to the killed master may still be in its backoff, and would be refused.
	_, err = newClient(t, c.Addrs()).Compact(ctx, old.GRPC)
	must(t, err)
	must(t, old.Kill())
	restarted := restartAndRead()
	after, err = cl.Kinds(ctx, client.KindFilter{Queue: "mail"})
	must(t, err)
	if covered := restarted.GetCovered().AsDuration(); len(restarted.GetKinds()) > 0 || covered <= 0 || covered >= after.GetCovered().AsDuration() {
		t.Errorf("after a snapshot: %v, while the leader covers %v", restarted, after.GetCovered().AsDuration())
	}
}
