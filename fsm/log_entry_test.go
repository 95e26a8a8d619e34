package fsm

import (
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// everyCommand returns one command of each kind, keyed by the name of its golden file. Together
// with setLevel4Fields and its successors, it sets every field.
func everyCommand() map[string]*fsmpb.Command {
	queues := []*fsmpb.QueueWeight{{Queue: "mail", Weight: 2}, {Queue: "news", Weight: 1}}
	labels := map[string]string{"zone": "b", "arch": "amd64", "gpu": ""}
	plain := []*fsmpb.TaskSpec{{Queue: "mail"}}
	full := []*fsmpb.TaskSpec{{
		Queue: "mail", Kind: "send", Payload: []byte("hello"), ContentType: "text/plain", Priority: proto.Int32(-5),
		RunAt: testStartTime, Delay: Second, Timeout: proto.Int64(Minute), MaxAttempts: proto.Uint32(5),
		BackoffBase: proto.Int64(Second), BackoffMax: proto.Int64(Hour), ExpiresIn: Hour,
		RequestId: "order-17", ContentDigest: 0x0102030405060708, Retain: proto.Int64(Hour),
		After: []uint64{3, 4}, AfterItems: []uint32{1, 0}, AfterRun: true, OnSuccess: plain, OnDead: plain,
		Require: []*fsmpb.Label{{Key: "gpu", Value: "a100"}}, ConcurrencyKey: "tenant-7",
		UniqueKey: "report", UniqueUntilStart: true, Labels: []*fsmpb.Label{{Key: "tenant", Value: "7"}},
		Broadcast:   &fsmpb.BroadcastSpec{Selector: []*fsmpb.Label{{Key: "role", Value: "web"}}, Require: 2, Patience: Hour, Late: true},
		Traceparent: []byte{0xab, 0xcd}, Tracestate: "vendor=1", Program: "ls", Replace: true, AtLatest: Minute,
		Needs: []*fsmpb.Amount{{Name: "gpu", Amount: 1}, {Name: "mem", Amount: 8 << 30}},
	}}
	batch := &fsmpb.BatchSpec{Name: "nightly", RequestId: "b-1", ContentDigest: 9, FollowUp: full, OnSuccess: full}
	all := map[string]*fsmpb.Command{
		"submit":   submitBatchCmd(batch, full[0], &fsmpb.TaskSpec{}),
		"assign":   assignCmd(3, 16),
		"complete": completeCmd("w01/b1", &fsmpb.Completion{Task: 5, Fence: 9, Digest: 1 << 60, Result: []byte("ok"), ContentType: "text/plain", FollowUp: full}),
		"fail": failCmd("w01/b1", &fsmpb.Failure{
			Task: 5, Fence: 9, Digest: 77, Error: "no such host", Permanent: true, RetryAfter: Second, Snooze: true,
			Result: []byte("log"), ContentType: "text/plain",
			Park: &fsmpb.Park{Kind: uint32(StepCall), Name: "render", Patience: Hour, Call: full[0]},
		}),
		"checkpoint": stepCmd("w01/b1", &fsmpb.StepDone{Task: 5, Fence: 9, Name: "charge", Result: []byte("ok"), ContentType: "text/plain"}),
		"signal":     signalCmd(&fsmpb.Signal{Task: 5, Name: "approve", Payload: []byte("yes"), ContentType: "text/plain"}),
		"release":    releaseCmd("w01/b1", &fsmpb.Handback{Task: 5, Fence: 9, Reason: uint32(HandbackCannotRun), Detail: "not here", Program: "ls"}, &fsmpb.Handback{Task: 6, Fence: 10}),
		"cancel":     cancelCmd("by hand", 5, 6, 7),
		"kill":       killCmd("by hand", 5, 6, 7),
		"retry":      {Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: []uint64{5, 6}, Dependents: true, AtOnce: true}}},
		"delete":     deleteCmd(5, 6),

		"forget_requests": forgetCmd("order-17", "order-18"),
		"update":          changeCmd(everyChange(), 5, 6),
		"sweep": sweepCmd(&fsmpb.Sweep{Reason: "unwanted", What: &fsmpb.TaskFilter{
			States: []uint32{1, 2}, Queue: "mail", Kind: "send", Labels: []*fsmpb.Label{{Key: "tenant", Value: "7"}}, Batch: 3, Worker: "w01",
			Group: 77, Since: testStartTime, Until: testStartTime + Hour, First: 5, Last: 9000, WaitsFor: "approve",
		}}),
		"open_session": openCmd(&fsmpb.OpenSession{
			Worker: "w01", Boot: "b1", Queues: queues, Labels: labels, Slots: 8, Ttl: 10 * Second, Held: []uint64{9, 10},
			Takeover: true, Pull: true, Host: "h1", Pid: 4711, Version: "v1.0.0", Push: "127.0.0.1:7500",
			Kinds: []string{"command", "mail"}, Programs: []string{"ls"}, Stuck: []uint64{7}, Steps: true,
			Has: []*fsmpb.Amount{{Name: "gpu", Amount: 2}},
		}),
		"update_session": updateCmd(&fsmpb.UpdateSession{
			Session: 3, Queues: queues, Labels: labels, Slots: 4, Draining: true, PollSeq: 12, PollMax: 2, Beats: true,
			PollHeld: &fsmpb.PollHeld{Fences: []uint64{9, 10}}, Stuck: &fsmpb.StuckSlots{Fences: []uint64{7}},
		}),
		"close_session":  closeCmd(3),
		"expire_session": expireCmd(3),
		"tick":           sparingTickCmd(testStartTime),
		"set_queue": queueCmd(&fsmpb.SetQueue{Queue: "mail", Paused: new(false), Settings: &fsmpb.QueueSettings{
			Priority: proto.Int32(1), Timeout: proto.Int64(Second), MaxAttempts: proto.Uint32(2), BackoffBase: proto.Int64(3),
			BackoffMax: proto.Int64(4), Retain: proto.Int64(5), RetainCount: proto.Uint64(6), RetainBytes: proto.Uint64(7),
			MaxRunning: proto.Uint32(8), MaxRunningPerKey: proto.Uint32(9), Ageing: proto.Int64(Minute),
			MaxTasks: proto.Uint64(12), MaxBytes: proto.Uint64(13), SelfFence: new(true),
			Rate: &fsmpb.RateLimit{Tokens: 10, Period: Second, Burst: 11}, Share: new(true),
			Weights: map[string]uint32{"a": 2, "b": 3, "c": 4}, RatePerKey: &fsmpb.RateLimit{Tokens: 12, Period: Minute, Burst: 13},
		}, Unset: []uint32{1, 12}}),
		"delete_queue": deleteQueueCmd("mail", true),
		"set_member": memberCmd(&fsmpb.SetMember{
			Name: "n1", ServerId: "n1/2f", Raft: "127.0.0.1:7401", Grpc: "127.0.0.1:7400", Http: "127.0.0.1:7402", Level: 1,
		}),
		"remove_member":   removeMemberCmd("n1", "n1/2f"),
		"finalize":        finalizeCmd(2),
		"set_lock":        lockCmd(true),
		"set_retention":   retentionCmd(5000),
		"set_archive":     archiveCmd(Hour),
		"resume_restored": resumeRestoredCmd(),
		"open_batch":      openBatchCmd(batch),
		"stage_batch":     stageCmd(&fsmpb.StageBatch{Batch: 3, Offset: 1000, Digest: 77, Tasks: full}),
		"commit_batch":    commitCmd(3, 10_000, 78),
		"cancel_batch":    cancelBatchCmd(3, "by hand"),
		"retry_dead":      retryDeadCmd(&fsmpb.RetryDead{Queue: "mail", Kind: new("send"), Group: 5, Dependents: true}),
		"set_schedule": scheduleCmd(&fsmpb.SetSchedule{
			Schedule: "nightly", Cron: "0 3 * * *", TimeZone: "Europe/Berlin", Misfire: uint32(MisfireAll), MaxMisfires: 3,
			Overlap: uint32(OverlapSkip), Replace: true, Paused: true, Task: full[0],
		}),
		"pause_schedule":   pauseScheduleCmd("nightly", true),
		"delete_schedule":  deleteScheduleCmd("nightly"),
		"trigger_schedule": triggerCmd("nightly"),
		"fire": fireCmd(&fsmpb.FireItem{
			Schedule: "nightly", SpecVersion: 2, FireTime: testStartTime, NextFire: testStartTime + Hour, Skip: true,
		}),
		"set_token": tokenCmd(&fsmpb.SetToken{
			Name: "ci", Revision: 3, Secrets: []*fsmpb.TokenSecret{newTestSecret("a line", testStartTime)}, Rights: []string{"submit:mail", "work"},
			Expires: testStartTime + Hour, From: []string{"10.0.0.0/8"}, Rate: 100,
		}),
		"set_issuer": {Kind: &fsmpb.Command_SetIssuer{SetIssuer: &fsmpb.Issuer{
			Name: "corp", Revision: 2, Url: providerURL, Rules: []*fsmpb.IssuerRule{{Claim: "groups=dev", Rights: []string{"work"}}}, LoginFor: Hour,
			Audience: "a", ClientId: "c", RedirectUrl: "r", Scopes: []string{"email"}, Ca: "pem", AuthorizationUrl: "au", TokenUrl: "tu",
			UserinfoUrl: "uu", Keys: []string{"{}"}, KeysFetched: testStartTime,
		}}},
		"remove_issuer":       removeIssuerCmd("corp"),
		"login":               loginCmd("corp", "ada", "a login", "dev"),
		"logout":              logoutCmd("a login"),
		"open_blob":           openBlobCmd(&fsmpb.OpenBlob{Size: 1, Blob: "a-1", Queue: "q", Task: 2, Fence: 3, Prepare: true, First: &fsmpb.WriteBlob{Upload: 4, Offset: 5, Data: []byte("a"), Blob: "a-1"}}),
		"write_blob":          writeBlobCmd(&fsmpb.WriteBlob{Upload: 4, Offset: 5, Data: []byte("a"), Blob: "a-1"}),
		"release_attachments": releaseAttachmentsCmd(1, 2),
		"save_progress":       saveProgressCmd(&fsmpb.AttemptProgress{Task: 5, Fence: 9, FractionBits: 0x3fe8 << 48, Done: 3, Total: 4, Message: "rows", At: testStartTime}),
		"remove_token":        removeTokenCmd("ci", true),
		"drain_worker":        drainCmd("w01", true),
		"remove_worker":       removeCmd("w01", true),
		"set_push":            pushCmd(&fsmpb.SetPush{Addr: "127.0.0.1:7500", Remove: true, Fixed: true}),
	}
	all["login"].GetLogin().Name = "ada@example.com"
	all["submit"].GetSubmit().Until = testStartTime + Minute
	for _, c := range all {
		c.Principal = "client:0011223344556677"
		c.Call = &fsmpb.Call{Client: []byte("0123456789abcdef"), Seq: 7, AckedBelow: 5, Repeat: true}
	}
	// the other golden files were written at level 1, without a token
	all["set_token"].Token, all["set_token"].TokenRevision = 5, 2
	return all
}

func everyChange() *fsmpb.Change {
	return &fsmpb.Change{
		Queue: new("q"), Priority: new(int32(-2)), Timeout: new(int64(3)), MaxAttempts: new(uint32(4)), Delay: new(int64(5)), RunAt: 6,
		Payload: []byte("p"), ContentType: new("t"), Program: "x",
	}
}

func goldenEntry(c *fsmpb.Command) *Entry {
	return &Entry{Level: 1, Term: 7, Now: testStartTime, Commands: []*fsmpb.Command{c}}
}

// TestEntryGolden pins the encoding of every command, because an entry that is in a log today must
// always decode in the same way (C5). A new kind of command adds a golden file. A change to an
// existing file breaks compatibility.
func TestEntryGolden(t *testing.T) {
	kinds := (&fsmpb.Command{}).ProtoReflect().Descriptor().Oneofs().ByName("kind").Fields()
	all := everyCommand()
	if len(all) != kinds.Len() {
		t.Errorf("%d commands for %d kinds", len(all), kinds.Len())
	}
	for i := range kinds.Len() {
		name := string(kinds.Get(i).Name())
		t.Run(name, func(t *testing.T) {
			c := all[name]
			if c == nil {
				t.Fatal("no command of this kind")
			}
			complete := proto.CloneOf(c)
			if c.Token == 0 { // set_token covers these two fields
				complete.Token, complete.TokenRevision = 1, 1
			}
			setLevel4Fields(complete) // TestLevel4Golden covers these fields
			setLevel5Fields(complete)
			setLevel6Fields(complete)
			setLevel7Fields(complete)
			setLevel8Fields(complete)
			checkEveryFieldSet(t, complete.ProtoReflect(), map[protoreflect.FullName]bool{})
			checkGolden(t, name, c)
		})
	}
}

// checkGolden compares the encoding of a command with its golden file, and checks that it decodes
// to the same command.
func checkGolden(t *testing.T, name string, c *fsmpb.Command) {
	t.Helper()
	b, err := EncodeEntry(nil, goldenEntry(c))
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join("testdata", "golden", name+".hex")
	if *update {
		if err := os.WriteFile(file, []byte(hex.Dump(b)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	golden, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := gocmp.Diff(string(golden), hex.Dump(b)); diff != "" {
		t.Errorf("the encoding changed (-golden +now):\n%s", diff)
	}
	e, err := DecodeEntry(b)
	if err != nil {
		t.Fatal(err)
	}
	if diff := gocmp.Diff(goldenEntry(c), e, protocmp.Transform()); diff != "" {
		t.Errorf("decoded differently (-in +out):\n%s", diff)
	}
}

// setLevel4Fields sets the fields that levels 3 and 4 have added to the commands of earlier levels.
func setLevel4Fields(c *fsmpb.Command) {
	c.Call.Digest = 0x0102030405060708
	if s := c.GetSetQueue().GetSettings(); s != nil {
		s.RetainDead = new(int64(9))
		s.RetainDeadCount = new(uint64(10))
		s.RetainDeadBytes = new(uint64(11))
		s.RequireSignalRole, s.Ordered = new(true), new(uint32(OrderedStrictly))
		s.KeepOutput = new(uint64(12))
		s.Archive, s.ArchivePayloads = new(uint32(ArchiveFailed)), new(false)
	}
	if s := c.GetSetSchedule(); s != nil {
		s.Jitter = Minute
	}
	if f := c.GetForgetRequests(); f != nil {
		f.BatchRequests, f.BatchResults = []uint64{1}, []uint64{2}
	}
	if t := c.GetTriggerSchedule(); t != nil {
		t.FireTimes, t.Backfill = []int64{testStartTime}, true
	}
	wait := func(p *fsmpb.Park) {
		p.Index = 1
		p.Group = "g"
		p.Limit = 2
		p.NoInherit = true
	}
	var setNestedFields func(m protoreflect.Message)
	setNestedFields = func(m protoreflect.Message) {
		if spec, ok := m.Interface().(*fsmpb.TaskSpec); ok {
			spec.Deadline, spec.CompleteOutput = Hour, true
		}
		if batch, ok := m.Interface().(*fsmpb.BatchSpec); ok {
			batch.KeepResults = Hour
		}
		m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
			if f.IsList() && f.Message() != nil {
				setNestedFields(v.List().Get(0).Message())
			} else if f.Message() != nil && !f.IsMap() {
				setNestedFields(v.Message())
			}
			return true
		})
	}
	switch k := c.Kind.(type) {
	case *fsmpb.Command_Fail:
		f := k.Fail.Items[0]
		wait(f.Park)
		f.Suspend = &fsmpb.Suspend{Start: []*fsmpb.Park{f.Park}, Cancel: []*fsmpb.Park{f.Park}}
		f.Restart = &fsmpb.Restart{Payload: []byte("p"), ContentType: "t", Received: []*fsmpb.Amount{{Name: "go", Amount: 2}}}
	case *fsmpb.Command_Checkpoint:
		s := k.Checkpoint.Items[0]
		s.Error = "no"
		s.Index = 1
		s.Start = []*fsmpb.Park{proto.CloneOf(everyCommand()["fail"].GetFail().Items[0].Park)}
		s.ConcurrentFailures = 2
		wait(s.Start[0])
	case *fsmpb.Command_Delete:
		k.Delete.Archived, k.Delete.RequestId = true, "r"
	case *fsmpb.Command_DeleteQueue:
		k.DeleteQueue.Archived = true
	case *fsmpb.Command_Tick:
		k.Tick.Most = 256
	case *fsmpb.Command_Signal:
		k.Signal.UniqueKey, k.Signal.RequestId = "u", "r"
	case *fsmpb.Command_Retry:
		k.Retry.FromStep, k.Retry.Change = "s", everyChange()
	case *fsmpb.Command_Sweep:
		k.Sweep.Action = uint32(SweepRetry)
		k.Sweep.Change = everyChange()
		k.Sweep.Dependents = true
		k.Sweep.What.Runs = []uint64{5, 2}
	}
	setNestedFields(c.ProtoReflect())
}

func TestLevel4Golden(t *testing.T) {
	for _, name := range []string{"set_queue", "submit", "fail", "checkpoint", "signal", "retry", "sweep", "set_schedule", "trigger_schedule", "tick", "delete", "delete_queue"} {
		c := proto.CloneOf(everyCommand()[name])
		setLevel4Fields(c)
		checkGolden(t, name+"_level4", c)
	}
}

func setLevel5Fields(c *fsmpb.Command) {
	deferral := &fsmpb.Deferral{Reason: uint32(HeldByLength), Queue: "q", Bytes: 2, Wait: 3, Calls: 4}
	_ = protorange.Range(c.ProtoReflect(), func(p protopath.Values) error {
		m, ok := p.Index(-1).Value.Interface().(protoreflect.Message)
		if !ok {
			return nil
		}
		switch m := m.Interface().(type) {
		case *fsmpb.TaskSpec:
			m.PayloadBlob, m.Attachments = "a-1", []string{"b-2"}
		case *fsmpb.Completion:
			m.ResultBlob, m.Attachments = "a-1", []string{"b-2"}
		case *fsmpb.Failure:
			m.ResultBlob = "a-1"
		case *fsmpb.StepDone:
			m.ResultBlob = "a-1"
		case *fsmpb.Restart:
			m.PayloadBlob = "a-1"
		case *fsmpb.Change:
			m.PayloadBlob = "a-1"
		case *fsmpb.OpenSession:
			m.Blobs = true
		case *fsmpb.SetRetention:
			m.BlobBytes = new(uint64(8))
		}
		return nil
	})
	switch k := c.Kind.(type) {
	case *fsmpb.Command_Submit:
		k.Submit.Maker = new(uint64(4))
		k.Submit.FanOut = &fsmpb.FanOutPlace{Caller: 1, Group: "g", Limit: 2}
		k.Submit.Signal = &fsmpb.Signal{Task: 1, Name: "s", Payload: []byte("1"), ContentType: "text/plain", UniqueKey: "u", RequestId: "r"}
	case *fsmpb.Command_Complete:
		k.Complete.Items[0].Signals = []*fsmpb.ReceivedSignals{{Name: "s", Count: 1, NonePending: true}}
	case *fsmpb.Command_SetQueue:
		k.SetQueue.Settings.KeepSteps = new(true)
		k.SetQueue.Settings.KeyLimits = map[string]uint32{"k": 2}
	case *fsmpb.Command_Delete:
		k.Delete.KeySlot = 5
	case *fsmpb.Command_SetToken:
		k.SetToken.Issuer, k.SetToken.Subject = "k8s", "pod"
	case *fsmpb.Command_Fail:
		f := k.Fail.Items[0]
		f.Suspend.Deferral = deferral
		f.Suspend.Keep = 7
		f.Elsewhere = true
		f.Park.CancelSignal = "undo"
		f.Suspend.Start[0].CancelSignal = "undo"
		f.Suspend.Cancel[0].CancelSignal = "undo"
	case *fsmpb.Command_Checkpoint:
		s := k.Checkpoint.Items[0]
		s.Deferral = deferral
		s.Resume = true
		s.Start[0].CancelSignal = "undo"
	case *fsmpb.Command_Tick:
		k.Tick.Shortage, k.Tick.Headroom = uint32(HeldByDisk), 6
	}
}

func TestLevel5Golden(t *testing.T) {
	for _, name := range []string{"submit", "fail", "checkpoint", "tick", "delete", "complete", "set_queue", "set_token", "retry", "open_session", "set_retention"} {
		c := proto.CloneOf(everyCommand()[name])
		setLevel4Fields(c)
		setLevel5Fields(c)
		checkGolden(t, name+"_level5", c)
	}
}

func setLevel6Fields(c *fsmpb.Command) {
	switch k := c.Kind.(type) {
	case *fsmpb.Command_Retry:
		k.Retry.Archived = []byte("records")
		k.Retry.ArchivedBlobs = []string{"more-1"}
	case *fsmpb.Command_Fail:
		f := k.Fail.Items[0]
		f.Suspend.Handler = &fsmpb.SuspendedHandler{Kept: true, ReplayAfter: 8, CutOff: true}
		f.Park.InputDigest = 9
		f.Suspend.Start[0].InputDigest = 9
		f.Suspend.Cancel[0].InputDigest = 9
		f.Step, f.StepElapsed = "s", 10
	case *fsmpb.Command_Checkpoint:
		s := k.Checkpoint.Items[0]
		s.Handler = &fsmpb.HandlerReport{Dropped: true, Settled: true, CutOff: true}
		s.Start[0].InputDigest = 9
		s.Publish = 2
		s.Answers = "r"
		s.Nested = true
		s.Elapsed = 10
	case *fsmpb.Command_Signal:
		k.Signal.Ask = true
	case *fsmpb.Command_Submit:
		if k.Submit.Signal != nil {
			k.Submit.Signal.Ask = true
		}
	case *fsmpb.Command_Tick:
		k.Tick.Exhausted = true
	case *fsmpb.Command_OpenBlob:
		k.OpenBlob.NoDisk = true
	case *fsmpb.Command_Delete:
		k.Delete.Queue = "q"
	case *fsmpb.Command_SetQueue:
		k.SetQueue.Settings.IdempotencyWindow = new(int64(Minute))
	case *fsmpb.Command_SetToken:
		k.SetToken.Pattern = true
	case *fsmpb.Command_SetIssuer:
		k.SetIssuer.AllowUnverifiedEmail = true
		k.SetIssuer.Rules[0].Pattern = true
	case *fsmpb.Command_Login:
		k.Login.Addresses = []string{"ada@example.com"}
		k.Login.UnverifiedEmail = true
	}
}

func TestLevel6Golden(t *testing.T) {
	for _, name := range []string{"fail", "checkpoint", "tick", "open_blob", "retry", "delete", "set_token", "set_issuer", "login", "set_queue", "signal"} {
		c := proto.CloneOf(everyCommand()[name])
		setLevel4Fields(c)
		setLevel6Fields(c)
		checkGolden(t, name+"_level6", c)
	}
}

func setLevel7Fields(c *fsmpb.Command) {
	forEachMessage(c.ProtoReflect(), func(m protoreflect.Message) {
		if spec, ok := m.Interface().(*fsmpb.TaskSpec); ok {
			spec.UniqueUntilResolved = true
		}
		if step, ok := m.Interface().(*fsmpb.StepDone); ok {
			step.Binding = true
		}
	})
	for _, change := range []*fsmpb.Change{c.GetRetry().GetChange(), c.GetSweep().GetChange(), c.GetUpdate().GetChange()} {
		if change != nil {
			change.KeepStart = true
		}
	}
	if update := c.GetUpdateSession(); update != nil {
		update.Unconfirmed = []uint64{7, 9}
	}
	if settings := c.GetSetQueue().GetSettings(); settings != nil {
		settings.StopGrace = new(int64(Minute))
	}
	if filter := c.GetSweep().GetWhat(); filter != nil {
		filter.ScheduledFor = uint32(ForRetry)
	}
	if set := c.GetSetQueue(); set != nil {
		set.ResumeAt = Minute
	}
	for _, failure := range c.GetFail().GetItems() {
		failure.Hold = uint32(HoldKey)
	}
	if open := c.GetOpenSession(); open != nil {
		open.App, open.Schedules = "shop", map[string]string{"nightly": "r1"}
	}
	if set := c.GetSetSchedule(); set != nil {
		set.App, set.Revision = "shop", "r1"
		set.StartAt, set.EndAt = Second, Minute
		set.RunAtCreate = true
	}
}

func TestLevel7Golden(t *testing.T) {
	for _, name := range []string{"checkpoint", "fail", "open_session", "retry", "set_queue", "set_schedule", "submit", "sweep", "update_session"} {
		c := proto.CloneOf(everyCommand()[name])
		setLevel4Fields(c)
		setLevel7Fields(c)
		checkGolden(t, name+"_level7", c)
	}
}

func setLevel8Fields(c *fsmpb.Command) {
	forEachMessage(c.ProtoReflect(), func(m protoreflect.Message) {
		switch m := m.Interface().(type) {
		case *fsmpb.TaskSpec:
			m.SubmittedBy = 5
			if len(m.OnDead) > 0 {
				m.FollowUp = []*fsmpb.TaskSpec{{Kind: "report"}}
			}
		case *fsmpb.QueueWeight:
			m.Slots = 2
		case *fsmpb.Signal:
			m.Queue, m.Kind = "mail", new("")
		case *fsmpb.FireItem:
			m.NextLocalTime = 1_800_003_600
			m.Move = true
		case *fsmpb.OpenSession:
			m.Supervises, m.Compensates = true, true
			m.Limits = []*fsmpb.KindLimit{{Kind: "sync", MaxRunning: 3, Rate: &fsmpb.RateLimit{Tokens: 10, Period: Second, Burst: 2}}}
		case *fsmpb.Retry:
			m.KeepSteps, m.FailedStep, m.SettledParents = new(false), "refund", 3
		case *fsmpb.Sweep:
			m.Kill = true
		case *fsmpb.Delete:
			m.SkipRemoved = true
		case *fsmpb.UpdateSession:
			m.Unreceived = []uint64{8, 11}
		case *fsmpb.SetSchedule:
			m.DefaultOverlap, m.KeepOwner = true, true
		case *fsmpb.Park:
			m.LetFinish = true
		}
	})
}

func TestLevel8Golden(t *testing.T) {
	for _, name := range []string{"delete", "fail", "fire", "open_session", "retry", "set_schedule", "signal", "submit", "sweep", "update_session"} {
		c := proto.CloneOf(everyCommand()[name])
		setLevel8Fields(c)
		checkGolden(t, name+"_level8", c)
	}
}

// checkEveryFieldSet fails if a command leaves a field unset, because its golden file would then
// not cover the field. Only the first message of each type is checked.
func checkEveryFieldSet(t *testing.T, m protoreflect.Message, seen map[protoreflect.FullName]bool) {
	t.Helper()
	if seen[m.Descriptor().FullName()] {
		return
	}
	seen[m.Descriptor().FullName()] = true
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if f.ContainingOneof() != nil && !f.HasOptionalKeyword() {
			continue
		}
		if !m.Has(f) {
			t.Errorf("%s is not set", f.FullName())
		}
	}
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.IsList() && f.Message() != nil:
			checkEveryFieldSet(t, v.List().Get(0).Message(), seen)
		case f.Message() != nil && !f.IsMap() && !f.IsList():
			checkEveryFieldSet(t, v.Message(), seen)
		}
		return true
	})
}

// TestDecodeRejectsUnknownFields adds an unknown field to each message of each command in turn.
func TestDecodeRejectsUnknownFields(t *testing.T) {
	for name, c := range everyCommand() {
		n := 0
		forEachMessage(c.ProtoReflect(), func(m protoreflect.Message) {
			n++
			m.SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, 2000, protowire.VarintType), 1))
			b, err := EncodeEntry(nil, goldenEntry(c))
			m.SetUnknown(nil)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := DecodeEntry(b); !errors.Is(err, ErrNewer) {
				t.Errorf("%s with an unknown field in %s: %v", name, m.Descriptor().FullName(), err)
			}
		})
		if n < 3 { // at least the command, its call and its kind
			t.Errorf("%s has %d messages", name, n)
		}
	}
}

// forEachMessage calls f for m and every message inside it.
func forEachMessage(m protoreflect.Message, f func(protoreflect.Message)) {
	f(m)
	m.Range(func(fd protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case fd.Message() == nil || fd.IsMap():
		case fd.IsList():
			for i := range v.List().Len() {
				forEachMessage(v.List().Get(i).Message(), f)
			}
		default:
			forEachMessage(v.Message(), f)
		}
		return true
	})
}

func TestEncodeRejectsInvalidEntries(t *testing.T) {
	for name, e := range map[string]*Entry{
		"no kind":     {Header: Header{Level: 1}, Commands: []*fsmpb.Command{{}}},
		"nil command": {Header: Header{Level: 1}, Commands: []*fsmpb.Command{nil}},
		"too long":    goldenEntry(submitCmd(&fsmpb.TaskSpec{Payload: make([]byte, MaxEntry)})),
		"not UTF-8":   goldenEntry(cancelCmd("\xff")),
	} {
		if b, err := EncodeEntry(nil, e); err == nil {
			t.Errorf("%s: encoded as %d bytes", name, len(b))
		}
	}
}

// TestEntryOfDeposedLeaderHasNoEffect checks that an entry whose header has another term only
// advances the index and term.
func TestEntryOfDeposedLeaderHasNoEffect(t *testing.T) {
	w := newTestMachine(t)
	w.do(submitCmd(&fsmpb.TaskSpec{}))
	e := &Entry{Level: 1, Term: 1, Now: w.now + Hour, Commands: []*fsmpb.Command{submitCmd(&fsmpb.TaskSpec{})}}
	a := w.m.Apply(2, 2, e)
	index, term, now := w.m.Position()
	tasks, _, _ := w.m.Counts()
	if got := fmt.Sprint(a.NotLeader, len(a.Results), len(a.Events), index, term, now-w.now, tasks); got != "true 0 0 2 2 0 1" {
		t.Errorf("got %s", got)
	}
}

func saveProgressCmd(items ...*fsmpb.AttemptProgress) *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_SaveProgress{SaveProgress: &fsmpb.SaveProgress{Items: items}}}
}
