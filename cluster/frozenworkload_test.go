package cluster

import (
	"bytes"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/codec/blobref"
)

// firstHalf and secondHalf make up the workload, and a snapshot is taken between them. Their delays
// and TTLs are so long that no timer fires during the workload.

func (w *frozenWorkload) firstHalf() {
	eventually(w.t, "the master has recorded itself", func() bool { return len(w.n.state.Members()) == 1 })
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: fsm.Level}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Name: "n9", ServerId: "n9/1", Level: fsm.Level}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_RemoveMember{RemoveMember: &fsmpb.RemoveMember{Name: "n9", ServerId: "n9/1"}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetPush{SetPush: &fsmpb.SetPush{Addr: "127.0.0.1:7500", Fixed: true}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "mail", Paused: new(false), Settings: &fsmpb.QueueSettings{
		MaxRunning: new(uint32(8)), MaxRunningPerKey: new(uint32(2)), BackoffBase: new(int64(time.Hour)), Rate: &fsmpb.RateLimit{Tokens: 50, Period: int64(time.Second), Burst: 50},
	}}}})
	session := w.openSession("w1")
	w.submit(
		&fsmpb.TaskSpec{Queue: "mail", Kind: "send", Payload: []byte("hello"), ContentType: "text/plain", Priority: new(int32(5)), RequestId: "order-17", ContentDigest: 17},
		&fsmpb.TaskSpec{Queue: "mail", Kind: "send", ConcurrencyKey: "tenant-7", UniqueKey: "report", Labels: []*fsmpb.Label{{Key: "tenant", Value: "7"}}},
		&fsmpb.TaskSpec{Queue: "mail", Kind: "send", OnSuccess: []*fsmpb.TaskSpec{{Queue: "news", Delay: int64(time.Hour)}}},
		&fsmpb.TaskSpec{Queue: "mail", Kind: "send", Require: []*fsmpb.Label{{Key: "role", Value: "web"}}},
		&fsmpb.TaskSpec{Queue: "mail", Kind: "send", AfterItems: []uint32{0}, ExpiresIn: int64(24 * time.Hour)},
		&fsmpb.TaskSpec{Queue: "later", Delay: int64(time.Hour), Traceparent: []byte{1, 2, 3}},
		&fsmpb.TaskSpec{Queue: "mail", Broadcast: &fsmpb.BroadcastSpec{Selector: []*fsmpb.Label{{Key: "role", Value: "web"}}, Patience: int64(time.Hour)}},
	)
	held := w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: session, N: 4}}}).Tasks
	if len(held) < 4 {
		w.t.Fatalf("%d tasks assigned, want 4", len(held))
	}
	w.complete("w1", held[0])
	w.fail("w1", held[1], false)
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_SaveProgress{SaveProgress: &fsmpb.SaveProgress{Items: []*fsmpb.AttemptProgress{
		{Task: held[1].ID, Fence: held[1].Fence, FractionBits: 0x3fe8 << 48, Done: 3, Total: 4, Message: "importing"},
	}}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Release{Release: &fsmpb.Release{Worker: "w1", Boot: "b1", Items: []*fsmpb.Handback{{Task: held[2].ID, Fence: held[2].Fence}}}}})
	for _, name := range []string{"nightly", "gone"} {
		w.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetSchedule{SetSchedule: &fsmpb.SetSchedule{
			Schedule: name, Cron: "30 2 29 2 *", TimeZone: "Europe/Berlin", Task: &fsmpb.TaskSpec{Queue: "cron"}, Misfire: uint32(fsm.MisfireAll), MaxMisfires: 3,
		}}})
	}
	eventually(w.t, "the schedules have their next time", func() bool {
		due := 0
		_, err := w.n.Read(w.t.Context(), leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
			for s := range m.SchedulesAfter("") {
				if s.NextFire != 0 {
					due++
				}
			}
		})
		return err == nil && due == 2
	})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_TriggerSchedule{TriggerSchedule: &fsmpb.TriggerSchedule{Schedule: "nightly"}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_PauseSchedule{PauseSchedule: &fsmpb.PauseSchedule{Schedule: "nightly", Paused: true}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_DeleteSchedule{DeleteSchedule: &fsmpb.DeleteSchedule{Schedule: "gone"}}})
	w.batches()
}

func (w *frozenWorkload) secondHalf() {
	session := w.openSession("w2")
	ids := w.submit(&fsmpb.TaskSpec{Queue: "night"}, &fsmpb.TaskSpec{Queue: "night"}, &fsmpb.TaskSpec{Queue: "night"}, &fsmpb.TaskSpec{Queue: "night"})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_UpdateSession{UpdateSession: &fsmpb.UpdateSession{Session: session, Slots: 6, Queues: []*fsmpb.QueueWeight{{Queue: "night", Weight: 3}}}}})
	held := w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: session, N: 4}}}).Tasks
	if len(held) != 4 {
		w.t.Fatalf("%d tasks assigned, want 4", len(held))
	}
	w.fail("w2", held[0], true)
	w.fail("w2", held[1], true)
	w.complete("w2", held[2])
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: []uint64{ids[0]}}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_RetryDead{RetryDead: &fsmpb.RetryDead{Queue: "night"}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{ids[3]}, Reason: "by hand"}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Delete{Delete: &fsmpb.Delete{Tasks: []uint64{ids[2]}}}})
	w.submit(&fsmpb.TaskSpec{Queue: "swept"}, &fsmpb.TaskSpec{Queue: "swept"})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Sweep{Sweep: &fsmpb.Sweep{Reason: "unwanted", What: &fsmpb.TaskFilter{Queue: "swept"}}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_DrainWorker{DrainWorker: &fsmpb.DrainWorker{Worker: "w2"}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_RemoveWorker{RemoveWorker: &fsmpb.RemoveWorker{Worker: "w2", Force: true}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_CloseSession{CloseSession: &fsmpb.CloseSession{Session: w.openSession("w3")}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_ExpireSession{ExpireSession: &fsmpb.ExpireSession{Session: w.openSession("w4")}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: &fsmpb.Tick{}}})
	w.level2Commands()
	w.issuers()
	w.blobs()
	w.submit(&fsmpb.TaskSpec{Queue: "mail", Payload: []byte("the last one")})
}

// level2Commands proposes the commands that feature level 2 added.
func (w *frozenWorkload) level2Commands() {
	ids := w.submit(&fsmpb.TaskSpec{Queue: "steps"}, &fsmpb.TaskSpec{Queue: "steps", Delay: int64(time.Hour)}, &fsmpb.TaskSpec{Queue: "steps", Delay: int64(time.Hour)})
	session := w.propose(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{
		Worker: "w5", Boot: "b1", Slots: 1, Ttl: int64(time.Hour), Queues: []*fsmpb.QueueWeight{{Queue: "steps", Weight: 1}}, Steps: true,
	}}}).Session.ID
	for _, t := range w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: session, N: 1}}}).Tasks {
		w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Checkpoint{Checkpoint: &fsmpb.Checkpoint{Worker: "w5", Boot: "b1", Items: []*fsmpb.StepDone{
			{Task: t.ID, Fence: t.Fence, Name: "charge", Result: []byte("ok")},
		}}}})
	}
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Signal{Signal: &fsmpb.Signal{Task: ids[1], Name: "approve", Payload: []byte("yes")}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Update{Update: &fsmpb.Update{Tasks: ids[2:], Change: &fsmpb.Change{Priority: new(int32(1))}}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Kill{Kill: &fsmpb.Kill{Tasks: ids[2:], Reason: "by hand"}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "gone", Paused: new(true)}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_DeleteQueue{DeleteQueue: &fsmpb.DeleteQueue{Queue: "gone"}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetLock{SetLock: &fsmpb.SetLock{}}})
	for i, name := range []string{"builder", "leaves"} {
		w.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetToken{SetToken: &fsmpb.SetToken{Name: name, Rights: []string{"work:steps"}, Secrets: []*fsmpb.TokenSecret{
			{Id: bytes.Repeat([]byte{byte(i + 1)}, 16), Sum: bytes.Repeat([]byte{byte(i + 1)}, 32), ClusterKey: make([]byte, 16)},
		}}}})
	}
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_RemoveToken{RemoveToken: &fsmpb.RemoveToken{Name: "leaves"}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetRetention{SetRetention: &fsmpb.SetRetention{Count: 1000}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetArchive{SetArchive: &fsmpb.SetArchive{Retain: fsm.DefaultArchiveFor}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_ResumeRestored{ResumeRestored: new(fsmpb.ResumeRestored)}})
	w.tenants()
	w.holdsAndApps()
	w.scopesAndSuccessors()
	w.sagasAndPassedSignals()
	w.limitsAndEndCallbacks()
}

// blobs creates a task whose payload and attachment are the same blob.
func (w *frozenWorkload) blobs() {
	data := []byte("a large value")
	ref := blobref.Of(data)
	upload := w.propose(&fsmpb.Command{Kind: &fsmpb.Command_OpenBlob{OpenBlob: &fsmpb.OpenBlob{Size: uint32(len(data))}}}).IDs[0]
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_WriteBlob{WriteBlob: &fsmpb.WriteBlob{Upload: upload, Data: data, Blob: ref}}})
	ids := w.submit(&fsmpb.TaskSpec{Queue: "documents", PayloadBlob: ref, Attachments: []string{ref}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_ReleaseAttachments{ReleaseAttachments: &fsmpb.ReleaseAttachments{Tasks: ids}}})
}

// issuers creates two issuers and removes one. The other has a workload's token, and a user who has
// logged in twice and logged out once.
func (w *frozenWorkload) issuers() {
	const url = "https://127.0.0.1" // never contacted, because the issuer's keys count as statically configured
	for _, name := range []string{"corp", "gone"} {
		w.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetIssuer{SetIssuer: &fsmpb.Issuer{
			Name: name, Url: url, Audience: "taskraft", ClientId: "dashboard", LoginFor: int64(12 * time.Hour),
			Rules: []*fsmpb.IssuerRule{{Claim: "groups=ops", Rights: []string{"operate"}}, {Claim: "groups=dev", Rights: []string{"submit:mail"}}},
		}}})
	}
	for _, n := range []byte{3, 4} {
		w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Login{Login: &fsmpb.Login{
			Issuer: "corp", Url: url, Subject: "17", Name: "ada@example.com", Claims: []string{"groups=dev"},
			Secret: &fsmpb.TokenSecret{Id: bytes.Repeat([]byte{n}, 16), Sum: bytes.Repeat([]byte{n}, 32), ClusterKey: make([]byte, 16)},
		}}})
	}
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Logout{Logout: &fsmpb.Logout{SecretId: bytes.Repeat([]byte{3}, 16)}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetToken{SetToken: &fsmpb.SetToken{Name: "mailer", Rights: []string{"work:mail"}, Issuer: "corp", Subject: "pod"}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_RemoveIssuer{RemoveIssuer: &fsmpb.RemoveIssuer{Name: "gone"}}})
}

// tenants fills a queue that is shared fairly among concurrency keys. It has tasks that request
// resources, and a task that was replaced.
func (w *frozenWorkload) tenants() {
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "imports", Settings: &fsmpb.QueueSettings{
		Share: new(true), Weights: map[string]uint32{"a": 3, "c": 2}, RatePerKey: &fsmpb.RateLimit{Tokens: 2, Period: int64(time.Hour), Burst: 2},
	}}}})
	var specs []*fsmpb.TaskSpec
	for _, key := range []string{"a", "a", "a", "b", "b", "c", ""} {
		specs = append(specs, &fsmpb.TaskSpec{Queue: "imports", ConcurrencyKey: key, Needs: []*fsmpb.Amount{{Name: "gpu", Amount: 1}}})
	}
	w.submit(specs...)
	for _, payload := range []string{"first", "last"} {
		w.submit(&fsmpb.TaskSpec{Queue: "imports", UniqueKey: "reindex", Replace: true, Delay: int64(time.Hour), AtLatest: 2 * int64(time.Hour), RequestId: payload, Payload: []byte(payload)})
	}
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_ForgetRequests{ForgetRequests: &fsmpb.ForgetRequests{RequestIds: []string{"first"}}}})
	session := w.propose(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{
		Worker: "w6", Boot: "b1", Slots: 8, Ttl: int64(time.Hour), Queues: []*fsmpb.QueueWeight{{Queue: "imports", Weight: 1}}, Has: []*fsmpb.Amount{{Name: "gpu", Amount: 3}},
	}}}).Session.ID
	if held := w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: session, N: 8}}}).Tasks; len(held) != 3 {
		w.t.Fatalf("%d tasks with needs assigned, want 3", len(held))
	}
}

// holdsAndApps leaves a queue with a hold, a held key and a pause that has an end, and an application
// with a live and a dormant schedule.
func (w *frozenWorkload) holdsAndApps() {
	farFuture := time.Date(2150, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano()
	session := w.propose(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{
		Worker: "w7", Boot: "b1", Slots: 8, Ttl: int64(time.Hour), Queues: []*fsmpb.QueueWeight{{Queue: "shop", Weight: 1}},
		App: "shop", Schedules: map[string]string{"shop-report": "r1"},
	}}}).Session.ID
	w.submit(&fsmpb.TaskSpec{Queue: "shop"}, &fsmpb.TaskSpec{Queue: "shop", ConcurrencyKey: "a"}, &fsmpb.TaskSpec{Queue: "shop", ConcurrencyKey: "a"})
	held := w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: session, N: 2}}}).Tasks
	if len(held) != 2 {
		w.t.Fatalf("%d tasks to snooze assigned, want 2", len(held))
	}
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: &fsmpb.Fail{Worker: "w7", Boot: "b1", Items: []*fsmpb.Failure{
		{Task: held[0].ID, Fence: held[0].Fence, Snooze: true, RetryAfter: int64(time.Hour), Hold: uint32(fsm.HoldQueue)},
		{Task: held[1].ID, Fence: held[1].Fence, Snooze: true, RetryAfter: int64(time.Hour), Hold: uint32(fsm.HoldKey)},
	}}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "shop", Paused: new(true), ResumeAt: farFuture}}})
	for _, name := range []string{"shop-report", "shop-removed"} {
		w.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetSchedule{SetSchedule: &fsmpb.SetSchedule{
			Schedule: name, Cron: "@yearly", Task: &fsmpb.TaskSpec{Queue: "shop"}, App: "shop", Revision: "r1", StartAt: 1, EndAt: farFuture, RunAtCreate: true,
		}}})
	}
}

// scopesAndSuccessors leaves one key in two scopes, a supervised attempt with a successor, a moved task
// with a key, and a schedule under a longer name that has a waiting run.
func (w *frozenWorkload) scopesAndSuccessors() {
	session := w.propose(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{
		Worker: "w8", Boot: "b1", Slots: 8, Ttl: int64(time.Hour), Queues: []*fsmpb.QueueWeight{{Queue: "blog", Weight: 1}}, Supervises: true,
		App: fsm.CodeOwner, Schedules: map[string]string{fsm.DeclarationKey(fsm.CodeOwner, "shop-report", "blog", ""): "r1"},
	}}}).Session.ID
	ids := w.submit(
		&fsmpb.TaskSpec{Queue: "blog", Kind: "sync", UniqueKey: "7", RequestId: "post-7"},
		&fsmpb.TaskSpec{Queue: "blog", Kind: "index", UniqueKey: "7", RequestId: "post-7"},
	)
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: session, N: 1}}})
	w.submit(&fsmpb.TaskSpec{Queue: "blog", Kind: "sync", UniqueKey: "7", SubmittedBy: ids[0]})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Update{Update: &fsmpb.Update{Tasks: ids[1:], Change: &fsmpb.Change{Queue: new("slow")}}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetSchedule{SetSchedule: &fsmpb.SetSchedule{
		Schedule: "shop-report", Cron: "@yearly", Task: &fsmpb.TaskSpec{Queue: "blog"}, App: fsm.CodeOwner, Revision: "r1", DefaultOverlap: true, RunAtCreate: true,
	}}})
}

// limitsAndEndCallbacks leaves a kind at its limits, a task with a callback for every ending, and a
// request id that refers to the task of another submit.
func (w *frozenWorkload) limitsAndEndCallbacks() {
	session := w.propose(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{
		Worker: "w10", Boot: "b1", Slots: 8, Ttl: int64(time.Hour), Queues: []*fsmpb.QueueWeight{{Queue: "partner", Weight: 1, Slots: 4}},
		Limits: []*fsmpb.KindLimit{{Kind: "sync", MaxRunning: 1, Rate: &fsmpb.RateLimit{Tokens: 1, Period: int64(time.Hour), Burst: 1}}},
	}}}).Session.ID
	w.submit(
		&fsmpb.TaskSpec{Queue: "partner", Kind: "sync", UniqueKey: "7", RequestId: "sync-7"},
		&fsmpb.TaskSpec{Queue: "partner", Kind: "sync", FollowUp: []*fsmpb.TaskSpec{{Queue: "news", Kind: "ended"}}},
	)
	w.submit(&fsmpb.TaskSpec{Queue: "partner", Kind: "sync", UniqueKey: "7", RequestId: "sync-7-again"})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: session, N: 2}}})
}

// sagasAndPassedSignals leaves an open saga, one that waits to compensate, and a workflow that has passed a
// signal on to its successor.
func (w *frozenWorkload) sagasAndPassedSignals() {
	session := w.propose(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{
		Worker: "w9", Boot: "b1", Slots: 8, Ttl: int64(time.Hour), Queues: []*fsmpb.QueueWeight{{Queue: "trips", Weight: 1}}, Steps: true, Compensates: true,
	}}}).Session.ID
	w.submit(&fsmpb.TaskSpec{Queue: "trips"}, &fsmpb.TaskSpec{Queue: "trips"})
	for range 2 {
		digest := &fsmpb.TaskSpec{Queue: "trips", Kind: "digest", UniqueKey: "ada", UniqueUntilResolved: true}
		signal := &fsmpb.Signal{UniqueKey: "ada", Queue: digest.Queue, Kind: &digest.Kind, Name: "event"}
		w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{digest}, Signal: signal}}})
	}
	running := w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: session, N: 3}}}).Tasks
	if len(running) != 3 {
		w.t.Fatalf("%d workflows assigned, want 3", len(running))
	}
	for _, t := range running[:2] {
		waits := []*fsmpb.Park{{Kind: uint32(fsm.StepSignal), Name: "approve"}, {Kind: uint32(fsm.StepSignal), Name: fsm.CancellationKey.Name}}
		w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: &fsmpb.Fail{Worker: "w9", Boot: "b1", Items: []*fsmpb.Failure{
			{Task: t.ID, Fence: t.Fence, Suspend: &fsmpb.Suspend{Start: waits}},
		}}}})
	}
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{running[1].ID}}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: &fsmpb.Complete{Worker: "w9", Boot: "b1", Items: []*fsmpb.Completion{
		{Task: running[2].ID, Fence: running[2].Fence, Signals: []*fsmpb.ReceivedSignals{{Name: "event", Count: 1}}},
	}}}})
}

// batches creates one batch in a single command, one in chunks, and one that is canceled.
func (w *frozenWorkload) batches() {
	later := &fsmpb.TaskSpec{Queue: "part", Delay: int64(time.Hour)}
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{
		Tasks: []*fsmpb.TaskSpec{later, later}, Batch: &fsmpb.BatchSpec{Name: "nightly", RequestId: "b-1", ContentDigest: 9, FollowUp: []*fsmpb.TaskSpec{{Queue: "part"}}},
	}}})
	open := func(id string) uint64 {
		return w.propose(&fsmpb.Command{Kind: &fsmpb.Command_OpenBatch{OpenBatch: &fsmpb.OpenBatch{Batch: &fsmpb.BatchSpec{Name: "staged", RequestId: id}}}}).Batch
	}
	staged := open("b-2")
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_StageBatch{StageBatch: &fsmpb.StageBatch{Batch: staged, Digest: 77, Tasks: []*fsmpb.TaskSpec{later, later, later}}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_CommitBatch{CommitBatch: &fsmpb.CommitBatch{Batch: staged, Total: 3, ContentDigest: 78}}})
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_CancelBatch{CancelBatch: &fsmpb.CancelBatch{Batch: open("b-3"), Reason: "by hand"}}})
}

// openSession opens a session whose TTL is longer than the test.
func (w *frozenWorkload) openSession(worker string) uint64 {
	w.t.Helper()
	return w.propose(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{
		Worker: worker, Boot: "b1", Slots: 8, Ttl: int64(time.Hour), Host: "h1", Pid: 4711, Version: "v1", Labels: map[string]string{"role": "web"},
		Queues: []*fsmpb.QueueWeight{{Queue: "mail", Weight: 2}, {Queue: "night", Weight: 1}},
	}}}).Session.ID
}

func (w *frozenWorkload) submit(specs ...*fsmpb.TaskSpec) []uint64 {
	w.t.Helper()
	return w.propose(&fsmpb.Command{
		Call: &fsmpb.Call{Client: []byte("0123456789abcdef"), Seq: w.nextSeq(), AckedBelow: 1},
		Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: specs}},
	}).IDs
}

// nextSeq returns the next call number of the workload's only client.
func (w *frozenWorkload) nextSeq() uint64 { w.calls++; return w.calls }

func (w *frozenWorkload) complete(worker string, t *fsm.Task) {
	w.t.Helper()
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: &fsmpb.Complete{Worker: worker, Boot: "b1", Items: []*fsmpb.Completion{
		{Task: t.ID, Fence: t.Fence, Digest: 1, Result: []byte("ok"), ContentType: "text/plain", FollowUp: []*fsmpb.TaskSpec{{Queue: "follow", Delay: int64(time.Hour)}}},
	}}}})
}

func (w *frozenWorkload) fail(worker string, t *fsm.Task, permanent bool) {
	w.t.Helper()
	w.propose(&fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: &fsmpb.Fail{Worker: worker, Boot: "b1", Items: []*fsmpb.Failure{
		{Task: t.ID, Fence: t.Fence, Digest: 2, Error: "no such host", Permanent: permanent, Result: []byte("log")},
	}}}})
}
