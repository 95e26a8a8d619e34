package rpc_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func days(n int) *durationpb.Duration { return durationpb.New(time.Duration(n) * 24 * time.Hour) }

func TestSettingsThatShortenRetentionWarn(t *testing.T) {
	const remedy = "; its own retention settings override the archive's period: to use that period, set the queue's archive to all (--archive all)"
	all := new(taskraftv1.Archiving_ARCHIVING_ALL)
	none := new(taskraftv1.Archiving_ARCHIVING_NONE)
	m := startMaster(t)
	for i, tt := range []struct {
		before, change *taskraftv1.QueueSettings
		want           []string
	}{
		{change: &taskraftv1.QueueSettings{Retain: days(90)}},
		{change: &taskraftv1.QueueSettings{RetainDead: days(30)}},
		{change: &taskraftv1.QueueSettings{Retain: days(7), Archive: all}},
		{change: &taskraftv1.QueueSettings{RetainCount: new(uint64(10))}},
		{before: &taskraftv1.QueueSettings{Retain: days(7)}, change: &taskraftv1.QueueSettings{Retain: days(8)}},
		{change: &taskraftv1.QueueSettings{Retain: days(7)}, want: []string{
			"keeps SUCCEEDED and CANCELLED tasks for 7d instead of 30d" + remedy, "keeps DEAD tasks for 14d instead of 30d" + remedy,
		}},
		{change: &taskraftv1.QueueSettings{RetainDead: days(20)}, want: []string{"keeps DEAD tasks for 20d instead of 30d" + remedy}},
		{change: &taskraftv1.QueueSettings{RetainCount: new(uint64(0))}, want: []string{
			"keeps SUCCEEDED and CANCELLED tasks for at most 24h instead of 30d, and loses those beyond its limit on their number or size at once" + remedy,
			"keeps DEAD tasks for 14d instead of 30d" + remedy,
		}},
		{change: &taskraftv1.QueueSettings{ArchivePayloads: new(false)}, want: []string{
			"keeps the payloads, results and steps of SUCCEEDED and CANCELLED tasks for 24h instead of 30d",
			"keeps the payloads, results and steps of DEAD tasks for 14d instead of 30d",
		}},
		{before: &taskraftv1.QueueSettings{Retain: days(90)}, change: &taskraftv1.QueueSettings{Archive: none}, want: []string{
			"no longer archives SUCCEEDED, CANCELLED and DEAD tasks, so a limit on their number or size can remove them before 90d have passed",
		}},
		{before: &taskraftv1.QueueSettings{Archive: none}, change: &taskraftv1.QueueSettings{RetainBytes: new(uint64(1 << 30))}, want: []string{
			"can lose SUCCEEDED and CANCELLED tasks sooner, because a limit on their number or size is lower, or now counts large values",
		}},
	} {
		name := fmt.Sprint("q", i)
		if tt.before != nil {
			if _, err := m.UpdateQueue(t.Context(), &taskraftv1.UpdateQueueRequest{Name: name, Settings: tt.before}); err != nil {
				t.Fatal(err)
			}
		}
		var want []string
		for _, text := range tt.want {
			want = append(want, "queue "+name+" "+text)
		}
		for _, dryRun := range []bool{true, false} {
			resp, err := m.UpdateQueue(t.Context(), &taskraftv1.UpdateQueueRequest{Name: name, Settings: tt.change, ValidateOnly: dryRun})
			if diff := cmp.Diff(want, resp.GetQueue().GetWarnings()); err != nil || diff != "" {
				t.Errorf("%v after %v, dry run %t: %v (-want +got):\n%s", tt.change, tt.before, dryRun, err, diff)
			}
		}
	}
}

func TestClusterSettingsThatShortenRetentionWarn(t *testing.T) {
	m := startMaster(t)
	if _, err := m.UpdateQueue(t.Context(), &taskraftv1.UpdateQueueRequest{Name: "audit", Settings: &taskraftv1.QueueSettings{Retain: days(90)}}); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		days int
		want []string
	}{
		{90, nil},
		{91, nil},
		{7, []string{"the archive keeps tasks for 7d instead of 91d, and older ones are deleted"}},
		{0, []string{"the archive is turned off, and all tasks in it are deleted"}},
		{365, nil},
	} {
		resp, err := m.SetArchive(t.Context(), &taskraftv1.SetArchiveRequest{Retain: days(tt.days)})
		if diff := cmp.Diff(tt.want, resp.GetWarnings()); err != nil || diff != "" {
			t.Errorf("%d days: %v (-want +got):\n%s", tt.days, err, diff)
		}
	}
	for _, tt := range []struct {
		req   *taskraftv1.SetRetentionRequest
		warns bool
	}{
		{&taskraftv1.SetRetentionRequest{RetainCount: 2_000_000}, false},
		{&taskraftv1.SetRetentionRequest{}, true},
		{&taskraftv1.SetRetentionRequest{BlobBytes: new(uint64(1 << 30))}, true},
		{&taskraftv1.SetRetentionRequest{BlobBytes: new(uint64(0))}, false},
	} {
		if resp, err := m.SetRetention(t.Context(), tt.req); err != nil || (len(resp.GetWarnings()) > 0) != tt.warns {
			t.Errorf("%v: %v, %v", tt.req, resp, err)
		}
	}
}
