package healthcheck_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/internal/explain/healthcheck"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// newCluster returns a cluster with one master for each element of responds.
func newCluster(leader string, responds ...bool) *healthcheck.Cluster {
	c := &healthcheck.Cluster{Leader: leader}
	for i, up := range responds {
		name := string('a' + rune(i))
		m := healthcheck.Master{Name: name, Address: name + ":1", Error: "connection refused"}
		if up {
			m.Status = &taskraftv1.GetStatusResponse{Name: name, ClusterId: "c", FeatureLevel: 1}
			m.Error = ""
		}
		c.Masters = append(c.Masters, m)
		if leader != "" {
			c.Members = append(c.Members, &taskraftv1.Member{Name: name, Grpc: name + ":1", Voter: true, Reachable: up, FeatureLevel: 1})
		}
	}
	return c
}

// The findings describe what is wrong, and give no advice about flags that the user has not passed.
func TestMasters(t *testing.T) {
	type row struct{ Severity, Check, Who, Text, Do string }
	for name, tt := range map[string]struct {
		cluster *healthcheck.Cluster
		want    []row
	}{
		"healthy": {newCluster("a", true, true, true), nil},
		"one away": {newCluster("a", true, true, false), []row{
			{"problem", "quorum", "c", "does not answer the leader: the cluster cannot survive another failure", "start it, or remove it from the cluster"},
		}},
		"one of five away": {newCluster("a", true, true, true, true, false), []row{
			{"problem", "quorum", "e", "does not answer the leader: 1 more can fail", "start it, or remove it from the cluster"},
		}},
		"no majority": {newCluster("", true, false, false), []row{
			{"problem", "quorum", "", "there is no leader: 1 of 3 masters respond", healthcheck.RegainQuorumAdvice},
			{"problem", "reachable", "b", "does not answer at b:1: connection refused", "start it"},
			{"problem", "reachable", "c", "does not answer at c:1: connection refused", "start it"},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			var l healthcheck.List
			l.CheckMasters(tt.cluster)
			l.Finish()
			var got []row
			for _, f := range l.Findings {
				got = append(got, row{f.Severity, f.Check, f.Who, f.Text, f.Do})
			}
			if diff := cmp.Diff(tt.want, got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
			if l.Healthy != (len(tt.want) == 0) {
				t.Errorf("healthy: %v", l.Healthy)
			}
		})
	}
}

// A finding about a queue names it, so that the dashboard can link to it.
func TestQueues(t *testing.T) {
	var l healthcheck.List
	l.CheckQueues([]*taskraftv1.Queue{
		{Name: "served"},
		{Name: "mail", Unserved: []*taskraftv1.Unserved{
			{Kind: "send", Require: map[string]string{"zone": "eu", "arch": "arm64"}, Tasks: 3}, {Kind: "bounce", Tasks: 1},
		}},
	})
	want := []healthcheck.Finding{{
		Severity: "note", Check: "queues", Queue: "mail", Do: "start a worker that can run them; see taskraft queue get mail",
		Text: "queue mail has 4 tasks that no connected worker can run: kind send, label arch=arm64, label zone=eu, and 1 more",
	}}
	if diff := cmp.Diff(want, l.Findings); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestMastersWithOldAndNewAddressesCountOnce(t *testing.T) {
	var l healthcheck.List
	l.CheckMasters(&healthcheck.Cluster{Masters: []healthcheck.Master{
		{Name: "n1", Address: "new:1", Status: &taskraftv1.GetStatusResponse{}},
		{Address: "new:2"},
		{Address: "new:3"},
		{Name: "n2", Address: "old:2"},
		{Name: "n3", Address: "old:3"},
	}})
	if text := fmt.Sprint(l); !strings.Contains(text, "1 of 3 masters respond") {
		t.Error(text)
	}
}

func TestArchiveShortOfSpace(t *testing.T) {
	const day = 24 * time.Hour
	c := newCluster("a", true, true, true)
	c.Masters[0].Status.Archive = &taskraftv1.ArchiveStatus{Retain: durationpb.New(30 * day), ValuesRemovedUntil: timestamppb.New(time.Now().Add(-3 * day))}
	var l healthcheck.List
	l.CheckMasters(c)
	if len(l.Findings) != 1 || l.Findings[0].Text != "has room to archive large values for only 3d00h of 30d00h" {
		t.Errorf("got %v", l.Findings)
	}
}

func TestJoiningMasterIsNotAnotherCluster(t *testing.T) {
	for id, want := range map[string]bool{"": false, "other": true} {
		c := newCluster("a", true, true, true)
		c.Masters[2].Status.ClusterId = id
		var l healthcheck.List
		l.CheckMasters(c)
		if got := strings.Contains(fmt.Sprint(l.Findings), "different clusters"); got != want {
			t.Errorf("cluster id %q: got the findings %v", id, l.Findings)
		}
	}
}
