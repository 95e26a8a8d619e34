package cluster

import (
	"bytes"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/codec/blobref"
)

// The two halves of a frozen master's life; a snapshot is taken in between. Its times
// are long, so that nothing falls due while it lives.

func (b *busyLife) first() {
	eventually(b.t, "the master has recorded itself", func() bool { return len(b.n.table.Members()) == 1 })
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: fsm.Level}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Name: "n9", ServerId: "n9/1", Level: fsm.Level}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_RemoveMember{RemoveMember: &fsmpb.RemoveMember{Name: "n9", ServerId: "n9/1"}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_SetPush{SetPush: &fsmpb.SetPush{Addr: "127.0.0.1:7500", Fixed: true}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "mail", Paused: new(false), Settings: &fsmpb.QueueSettings{
		MaxRunning: new(uint32(8)), MaxRunningPerKey: new(uint32(2)), BackoffBase: new(int64(time.Hour)), Rate: &fsmpb.RateLimit{Tokens: 50, Period: int64(time.Second), Burst: 50},
	}}}})
	session := b.open("w1")
	b.submit(
		&fsmpb.TaskSpec{Queue: "mail", Kind: "send", Payload: []byte("hello"), ContentType: "text/plain", Priority: new(int32(5)), RequestId: "order-17", ContentDigest: 17},
		&fsmpb.TaskSpec{Queue: "mail", Kind: "send", ConcurrencyKey: "tenant-7", UniqueKey: "report", Labels: []*fsmpb.Label{{Key: "tenant", Value: "7"}}},
		&fsmpb.TaskSpec{Queue: "mail", Kind: "send", OnSuccess: []*fsmpb.TaskSpec{{Queue: "news", Delay: int64(time.Hour)}}},
		&fsmpb.TaskSpec{Queue: "mail", Kind: "send", Require: []*fsmpb.Label{{Key: "role", Value: "web"}}},
		&fsmpb.TaskSpec{Queue: "mail", Kind: "send", AfterItems: []uint32{0}, ExpiresIn: int64(24 * time.Hour)},
		&fsmpb.TaskSpec{Queue: "later", Delay: int64(time.Hour), Traceparent: []byte{1, 2, 3}},
		&fsmpb.TaskSpec{Queue: "mail", Broadcast: &fsmpb.BroadcastSpec{Selector: []*fsmpb.Label{{Key: "role", Value: "web"}}, Patience: int64(time.Hour)}},
	)
	held := b.do(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: session, N: 4}}}).Tasks
	if len(held) < 4 {
		b.t.Fatalf("%d tasks assigned, want 4", len(held))
	}
	b.complete("w1", held[0])
	b.fail("w1", held[1], false)
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_Release{Release: &fsmpb.Release{Worker: "w1", Boot: "b1", Items: []*fsmpb.Handback{{Task: held[2].ID, Fence: held[2].Fence}}}}})
	for _, name := range []string{"nightly", "gone"} {
		b.do(&fsmpb.Command{Kind: &fsmpb.Command_SetSchedule{SetSchedule: &fsmpb.SetSchedule{
			Schedule: name, Cron: "30 2 29 2 *", TimeZone: "Europe/Berlin", Task: &fsmpb.TaskSpec{Queue: "cron"}, Misfire: uint32(fsm.MisfireAll), MaxMisfires: 3,
		}}})
	}
	eventually(b.t, "the schedules have their next time", func() bool {
		due := 0
		_, err := b.n.Read(b.t.Context(), leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
			for s := range m.SchedulesAfter("") {
				if s.NextFire != 0 {
					due++
				}
			}
		})
		return err == nil && due == 2
	})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_TriggerSchedule{TriggerSchedule: &fsmpb.TriggerSchedule{Schedule: "nightly"}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_PauseSchedule{PauseSchedule: &fsmpb.PauseSchedule{Schedule: "nightly", Paused: true}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_DeleteSchedule{DeleteSchedule: &fsmpb.DeleteSchedule{Schedule: "gone"}}})
	b.batches()
}

func (b *busyLife) second() {
	session := b.open("w2")
	ids := b.submit(&fsmpb.TaskSpec{Queue: "night"}, &fsmpb.TaskSpec{Queue: "night"}, &fsmpb.TaskSpec{Queue: "night"}, &fsmpb.TaskSpec{Queue: "night"})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_UpdateSession{UpdateSession: &fsmpb.UpdateSession{Session: session, Slots: 6, Queues: []*fsmpb.QueueWeight{{Queue: "night", Weight: 3}}}}})
	held := b.do(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: session, N: 4}}}).Tasks
	if len(held) != 4 {
		b.t.Fatalf("%d tasks assigned, want 4", len(held))
	}
	b.fail("w2", held[0], true)
	b.fail("w2", held[1], true)
	b.complete("w2", held[2])
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: []uint64{ids[0]}}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_RetryDead{RetryDead: &fsmpb.RetryDead{Queue: "night"}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{ids[3]}, Reason: "by hand"}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_Delete{Delete: &fsmpb.Delete{Tasks: []uint64{ids[2]}}}})
	b.submit(&fsmpb.TaskSpec{Queue: "swept"}, &fsmpb.TaskSpec{Queue: "swept"})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_Sweep{Sweep: &fsmpb.Sweep{Reason: "unwanted", What: &fsmpb.TaskFilter{Queue: "swept"}}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_DrainWorker{DrainWorker: &fsmpb.DrainWorker{Worker: "w2"}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_RemoveWorker{RemoveWorker: &fsmpb.RemoveWorker{Worker: "w2", Force: true}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_CloseSession{CloseSession: &fsmpb.CloseSession{Session: b.open("w3")}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_ExpireSession{ExpireSession: &fsmpb.ExpireSession{Session: b.open("w4")}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: &fsmpb.Tick{}}})
	b.ofLevel2()
	b.issuers()
	b.blobs()
	b.submit(&fsmpb.TaskSpec{Queue: "mail", Payload: []byte("the last one")})
}

// ofLevel2 carries out what the log has had since feature level 2.
func (b *busyLife) ofLevel2() {
	ids := b.submit(&fsmpb.TaskSpec{Queue: "steps"}, &fsmpb.TaskSpec{Queue: "steps", Delay: int64(time.Hour)}, &fsmpb.TaskSpec{Queue: "steps", Delay: int64(time.Hour)})
	session := b.do(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{
		Worker: "w5", Boot: "b1", Slots: 1, Ttl: int64(time.Hour), Queues: []*fsmpb.QueueWeight{{Queue: "steps", Weight: 1}}, Steps: true,
	}}}).Session.ID
	for _, t := range b.do(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: session, N: 1}}}).Tasks {
		b.do(&fsmpb.Command{Kind: &fsmpb.Command_Checkpoint{Checkpoint: &fsmpb.Checkpoint{Worker: "w5", Boot: "b1", Items: []*fsmpb.StepDone{
			{Task: t.ID, Fence: t.Fence, Name: "charge", Result: []byte("ok")},
		}}}})
	}
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_Signal{Signal: &fsmpb.Signal{Task: ids[1], Name: "approve", Payload: []byte("yes")}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_Update{Update: &fsmpb.Update{Tasks: ids[2:], Change: &fsmpb.Change{Priority: new(int32(1))}}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_Kill{Kill: &fsmpb.Kill{Tasks: ids[2:], Reason: "by hand"}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "gone", Paused: new(true)}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_DeleteQueue{DeleteQueue: &fsmpb.DeleteQueue{Queue: "gone"}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_SetLock{SetLock: &fsmpb.SetLock{}}})
	for i, name := range []string{"builder", "leaves"} {
		b.do(&fsmpb.Command{Kind: &fsmpb.Command_SetToken{SetToken: &fsmpb.SetToken{Name: name, Rights: []string{"work:steps"}, Secrets: []*fsmpb.TokenSecret{
			{Id: bytes.Repeat([]byte{byte(i + 1)}, 16), Sum: bytes.Repeat([]byte{byte(i + 1)}, 32), ClusterKey: make([]byte, 16)},
		}}}})
	}
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_RemoveToken{RemoveToken: &fsmpb.RemoveToken{Name: "leaves"}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_SetRetention{SetRetention: &fsmpb.SetRetention{Count: 1000}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_SetArchive{SetArchive: &fsmpb.SetArchive{Retain: fsm.DefaultArchiveFor}}})
	b.tenants()
}

// blobs leaves a task whose payload and attachment are one blob.
func (b *busyLife) blobs() {
	data := []byte("a large value")
	ref := blobref.Of(data)
	upload := b.do(&fsmpb.Command{Kind: &fsmpb.Command_OpenBlob{OpenBlob: &fsmpb.OpenBlob{Size: uint32(len(data))}}}).IDs[0]
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_WriteBlob{WriteBlob: &fsmpb.WriteBlob{Upload: upload, Data: data, Blob: ref}}})
	ids := b.submit(&fsmpb.TaskSpec{Queue: "documents", PayloadBlob: ref, Attachments: []string{ref}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_ReleaseAttachments{ReleaseAttachments: &fsmpb.ReleaseAttachments{Tasks: ids}}})
}

// issuers leaves one issuer of two, with a workload and a person who has ended one login of two.
func (b *busyLife) issuers() {
	const url = "https://127.0.0.1" // never contacted, because the keys count as given
	for _, name := range []string{"corp", "gone"} {
		b.do(&fsmpb.Command{Kind: &fsmpb.Command_SetIssuer{SetIssuer: &fsmpb.Issuer{
			Name: name, Url: url, Audience: "taskraft", ClientId: "dashboard", LoginFor: int64(12 * time.Hour),
			Rules: []*fsmpb.IssuerRule{{Claim: "groups=ops", Rights: []string{"operate"}}, {Claim: "groups=dev", Rights: []string{"submit:mail"}}},
		}}})
	}
	for _, n := range []byte{3, 4} {
		b.do(&fsmpb.Command{Kind: &fsmpb.Command_Login{Login: &fsmpb.Login{
			Issuer: "corp", Url: url, Subject: "17", Name: "ada@example.com", Claims: []string{"groups=dev"},
			Secret: &fsmpb.TokenSecret{Id: bytes.Repeat([]byte{n}, 16), Sum: bytes.Repeat([]byte{n}, 32), ClusterKey: make([]byte, 16)},
		}}})
	}
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_Logout{Logout: &fsmpb.Logout{SecretId: bytes.Repeat([]byte{3}, 16)}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_SetToken{SetToken: &fsmpb.SetToken{Name: "mailer", Rights: []string{"work:mail"}, Issuer: "corp", Subject: "pod"}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_RemoveIssuer{RemoveIssuer: &fsmpb.RemoveIssuer{Name: "gone"}}})
}

// tenants fills a queue that is shared by keys, with tasks that need amounts and one that was
// replaced.
func (b *busyLife) tenants() {
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "imports", Settings: &fsmpb.QueueSettings{
		Share: new(true), Weights: map[string]uint32{"a": 3, "c": 2}, RatePerKey: &fsmpb.RateLimit{Tokens: 2, Period: int64(time.Hour), Burst: 2},
	}}}})
	var specs []*fsmpb.TaskSpec
	for _, key := range []string{"a", "a", "a", "b", "b", "c", ""} {
		specs = append(specs, &fsmpb.TaskSpec{Queue: "imports", ConcurrencyKey: key, Needs: []*fsmpb.Amount{{Name: "gpu", Amount: 1}}})
	}
	b.submit(specs...)
	for _, payload := range []string{"first", "last"} {
		b.submit(&fsmpb.TaskSpec{Queue: "imports", UniqueKey: "reindex", Replace: true, Delay: int64(time.Hour), AtLatest: 2 * int64(time.Hour), RequestId: payload, Payload: []byte(payload)})
	}
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_ForgetRequests{ForgetRequests: &fsmpb.ForgetRequests{RequestIds: []string{"first"}}}})
	session := b.do(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{
		Worker: "w6", Boot: "b1", Slots: 8, Ttl: int64(time.Hour), Queues: []*fsmpb.QueueWeight{{Queue: "imports", Weight: 1}}, Has: []*fsmpb.Amount{{Name: "gpu", Amount: 3}},
	}}}).Session.ID
	if held := b.do(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: session, N: 8}}}).Tasks; len(held) != 3 {
		b.t.Fatalf("%d tasks with needs assigned, want 3", len(held))
	}
}

// batches makes one batch at once, one in chunks, and one that is given up.
func (b *busyLife) batches() {
	later := &fsmpb.TaskSpec{Queue: "part", Delay: int64(time.Hour)}
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{
		Tasks: []*fsmpb.TaskSpec{later, later}, Batch: &fsmpb.BatchSpec{Name: "nightly", RequestId: "b-1", ContentDigest: 9, FollowUp: []*fsmpb.TaskSpec{{Queue: "part"}}},
	}}})
	open := func(id string) uint64 {
		return b.do(&fsmpb.Command{Kind: &fsmpb.Command_OpenBatch{OpenBatch: &fsmpb.OpenBatch{Batch: &fsmpb.BatchSpec{Name: "staged", RequestId: id}}}}).Batch
	}
	staged := open("b-2")
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_StageBatch{StageBatch: &fsmpb.StageBatch{Batch: staged, Digest: 77, Tasks: []*fsmpb.TaskSpec{later, later, later}}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_CommitBatch{CommitBatch: &fsmpb.CommitBatch{Batch: staged, Total: 3, ContentDigest: 78}}})
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_CancelBatch{CancelBatch: &fsmpb.CancelBatch{Batch: open("b-3"), Reason: "by hand"}}})
}

// open opens a session that outlives the test.
func (b *busyLife) open(worker string) uint64 {
	b.t.Helper()
	return b.do(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{
		Worker: worker, Boot: "b1", Slots: 8, Ttl: int64(time.Hour), Host: "h1", Pid: 4711, Version: "v1", Labels: map[string]string{"role": "web"},
		Queues: []*fsmpb.QueueWeight{{Queue: "mail", Weight: 2}, {Queue: "night", Weight: 1}},
	}}}).Session.ID
}

func (b *busyLife) submit(specs ...*fsmpb.TaskSpec) []uint64 {
	b.t.Helper()
	return b.do(&fsmpb.Command{
		Call: &fsmpb.Call{Client: []byte("0123456789abcdef"), Seq: b.seq(), AckedBelow: 1},
		Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: specs}},
	}).IDs
}

// seq numbers the calls of the one client.
func (b *busyLife) seq() uint64 { b.calls++; return b.calls }

func (b *busyLife) complete(worker string, t *fsm.Task) {
	b.t.Helper()
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: &fsmpb.Complete{Worker: worker, Boot: "b1", Items: []*fsmpb.Completion{
		{Task: t.ID, Fence: t.Fence, Digest: 1, Result: []byte("ok"), ContentType: "text/plain", FollowUp: []*fsmpb.TaskSpec{{Queue: "follow", Delay: int64(time.Hour)}}},
	}}}})
}

func (b *busyLife) fail(worker string, t *fsm.Task, permanent bool) {
	b.t.Helper()
	b.do(&fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: &fsmpb.Fail{Worker: worker, Boot: "b1", Items: []*fsmpb.Failure{
		{Task: t.ID, Fence: t.Fence, Digest: 2, Error: "no such host", Permanent: permanent, Result: []byte("log")},
	}}}})
}
