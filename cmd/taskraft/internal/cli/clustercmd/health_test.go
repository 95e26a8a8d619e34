package clustercmd

import (
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/survey"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// TestHealthFindings injects one fault at a time into a healthy cluster of three.
func TestHealthFindings(t *testing.T) {
	type S = taskraftv1.GetStatusResponse
	type M = taskraftv1.Member
	old := &taskraftv1.Position{Age: durationpb.New(time.Minute)}
	for name, c := range map[string]struct {
		damage  func(v *survey.Cluster, ms []*M, w *taskraftv1.Worker)
		want    string // a prefix of the output
		healthy bool
	}{
		"nothing":     {func(*survey.Cluster, []*M, *taskraftv1.Worker) {}, "healthy: 3 masters, n1 leads, 1 worker", true},
		"a dead one":  {func(v *survey.Cluster, ms []*M, _ *taskraftv1.Worker) { markUnreachable(v, ms, 2) }, "problem  quorum: n3 does not answer the leader: the cluster cannot survive another failure", false},
		"no leader":   {func(v *survey.Cluster, _ []*M, _ *taskraftv1.Worker) { v.Leader = "" }, "problem  quorum: there is no leader: 3 of 3 masters respond", false},
		"lag":         {func(v *survey.Cluster, _ []*M, _ *taskraftv1.Worker) { v.Masters[1].Lag = 5000 }, "problem  lag: n2 is 5000 entries", false},
		"closed port": {func(_ *survey.Cluster, ms []*M, _ *taskraftv1.Worker) { ms[2].Reachable = false }, "problem  quorum: n3 does not answer the leader: the cluster cannot survive another failure; check the firewall", false},
		"bad link":    {func(v *survey.Cluster, _ []*M, _ *taskraftv1.Worker) { v.Masters[1].Sees = []*M{{Name: "n3"}} }, "problem  network: n2 cannot reach n3", false},
		"stalled":     {func(v *survey.Cluster, _ []*M, _ *taskraftv1.Worker) { v.Masters[1].Stalled = true }, "problem  replication: n2 is behind", false},
		"no contact":  {func(v *survey.Cluster, _ []*M, _ *taskraftv1.Worker) { v.Masters[1].Answer.Position = old }, "problem  replication: n2 has not heard from the leader for 1m", false},
		"low disk":    {withAlarm("DISK_LOW"), "problem  disk_space: n2 has 100MiB of 10GiB free", false},
		"low memory":  {withAlarm("MEMORY_LOW"), "problem  memory: n2", false},
		"slow disk":   {withAlarm("SLOW_DISK"), "note  disk_speed: n2 takes 2s", true},
		"skew":        {withAlarm("CLOCK_SKEW"), "problem  clock: n2", false},
		"time":        {withAlarm("CLUSTER_TIME"), "problem  time: the cluster's time is", false},
		"damage":      {withAlarm("DATA_DAMAGED"), "problem  damage: n2 has damaged data", false},
		"diverged":    {withAlarm("DIVERGED"), "problem  tables: n2 detects state divergence", false},
		"at risk":     {withAlarm("TASKS_AT_RISK"), "problem  tasks: n2 may be missing acknowledged tasks", false},
		"broken cert": {withAlarm("CERT_BROKEN"), "problem  certificate: n2 cannot use", false},
		"old cert":    {withAlarm("CERT_EXPIRING"), "problem  certificate: n2 has a TLS certificate that has expired", false},
		"new alarm":   {withAlarm("ON_FIRE"), "problem  alarm: n2 raises the alarm ON_FIRE", false},
		"isolated":    {func(v *survey.Cluster, _ []*M, _ *taskraftv1.Worker) { v.Masters[1].Answer.Role = "isolated" }, "problem  isolated: n2", false},
		"unknown key": {func(v *survey.Cluster, _ []*M, _ *taskraftv1.Worker) {
			v.Masters[1].Answer.Alarms = []string{"ISSUER_KEY_UNKNOWN"}
			v.Masters[1].Answer.UnknownKeyIssuers = []string{"k8s"}
		}, "problem  issuer_key: n2 rejects JWTs that are signed with an unknown key, for the issuer k8s; fetch the keys with taskraft issuer set k8s --unset keys", false},
		"tzdata": {func(v *survey.Cluster, _ []*M, _ *taskraftv1.Worker) {
			v.Masters[0].Answer.TzdataVersion = "2026a"
			v.Masters[1].Answer.TzdataVersion = "2026b"
		}, "note  tzdata: masters have different time zone data, so a schedule's times may depend on the leader: n1 2026a; n2 2026b", true},
		"clock": {func(_ *survey.Cluster, ms []*M, _ *taskraftv1.Worker) {
			ms[1].ClockOffset = durationpb.New(-time.Minute)
		}, "problem  clock: n2 is 1m", false},
		"other":       {func(v *survey.Cluster, _ []*M, _ *taskraftv1.Worker) { v.Masters[1].Answer.ClusterId = "b" }, "problem  identity: the masters belong to 2", false},
		"away":        {func(_ *survey.Cluster, _ []*M, w *taskraftv1.Worker) { w.State = taskraftv1.WorkerState_WORKER_AWAY }, "problem  workers: w1 is disconnected with 2 tasks", false},
		"no vote":     {func(_ *survey.Cluster, ms []*M, _ *taskraftv1.Worker) { ms[2].Voter = false }, "problem  membership: n3 is not a voter", false},
		"versions":    {func(_ *survey.Cluster, ms []*M, _ *taskraftv1.Worker) { ms[2].Version = "v2" }, "note  versions: masters run different versions: n1, n2 v1; n3 v2", true},
		"not raised":  {func(_ *survey.Cluster, ms []*M, _ *taskraftv1.Worker) { setFeatureLevel(ms, 2) }, "note  level: the cluster is at feature level 1, and every master supports level 2", true},
		"half raised": {func(_ *survey.Cluster, ms []*M, _ *taskraftv1.Worker) { setFeatureLevel(ms[:2], 2) }, "healthy", true},
	} {
		t.Run(name, func(t *testing.T) {
			v := &survey.Cluster{Leader: "n1"}
			var ms []*M
			for _, n := range []string{"n1", "n2", "n3"} {
				v.Masters = append(v.Masters, &survey.Master{Address: n + ":1", Reachable: true, Answer: &S{
					Name: n, ClusterId: "a", Role: "follower", FeatureLevel: 1, NewestFeatureLevel: 1,
					DiskFree: 100 << 20, DiskTotal: 10 << 30, FsyncP99: durationpb.New(2 * time.Second),
				}})
				ms = append(ms, &M{Name: n, Grpc: n + ":1", Voter: true, Reachable: true, Version: "v1", FeatureLevel: 1})
			}
			w := &taskraftv1.Worker{WorkerId: "w1", State: taskraftv1.WorkerState_WORKER_ONLINE, Held: 2, Ttl: durationpb.New(10 * time.Second)}
			c.damage(v, ms, w)
			var out strings.Builder
			a := &app.App{Out: &out}
			a.Config.Output = "table"
			err := a.PrintFindings(checkHealth(v, ms, []*taskraftv1.Worker{w}, new(app.DeniedReads)))
			if (err == nil) != c.healthy || !strings.HasPrefix(out.String(), c.want) {
				t.Errorf("ended with %v, want %q first in:\n%s", err, c.want, out.String())
			}
		})
	}
}

// A token with limited roles gets the checks that it may see, and one note about the rest.
func TestHealthSkipsDeniedReads(t *testing.T) {
	refused := &client.Error{Op: "list workers", Code: codes.PermissionDenied, Message: "ada may watch build, not all queues: taskraft token allow ada --may watch"}
	var denied app.DeniedReads
	if err := errors.Join(denied.IgnoreDenied("workers", refused), denied.IgnoreDenied("queues", refused)); err != nil {
		t.Fatal(err)
	}
	if err := denied.IgnoreDenied("queues", client.ErrNoLeader); !errors.Is(err, client.ErrNoLeader) {
		t.Errorf("another error became %v", err)
	}
	var out strings.Builder
	a := &app.App{Out: &out}
	a.Config.Output = "table"
	if err := a.PrintFindings(checkHealth(&survey.Cluster{Leader: "n1"}, nil, nil, &denied)); err != nil {
		t.Error(err)
	}
	want := "note  rights: workers and queues were not checked: ada may watch build, not all queues; taskraft token allow ada --may watch\n" +
		"healthy: 0 masters, n1 leads\n"
	if out.String() != want {
		t.Errorf("%s\nwant:\n%s", out.String(), want)
	}
}

func markUnreachable(v *survey.Cluster, ms []*taskraftv1.Member, i int) {
	v.Masters[i].Answer = nil
	v.Masters[i].Reachable = false
	v.Masters[i].Error = "connection refused"
	ms[i].Reachable = false
}

func setFeatureLevel(ms []*taskraftv1.Member, n uint32) {
	for _, m := range ms {
		m.FeatureLevel = n
	}
}

func withAlarm(alarm string) func(*survey.Cluster, []*taskraftv1.Member, *taskraftv1.Worker) {
	return func(v *survey.Cluster, _ []*taskraftv1.Member, _ *taskraftv1.Worker) {
		v.Masters[1].Answer.Alarms = []string{alarm}
	}
}
