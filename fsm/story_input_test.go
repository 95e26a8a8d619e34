package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// storyArgs holds the arguments of a story's input line: key=value pairs, and positional arguments,
// which include bare flags.
type storyArgs struct {
	*story
	values     map[string]string
	positional []string
}

func (s *story) parseArgs(words []string) storyArgs {
	o := storyArgs{s, map[string]string{}, nil}
	for _, w := range words {
		if k, v, ok := strings.Cut(w, "="); ok {
			o.values[k] = v
		} else {
			o.positional = append(o.positional, w)
		}
	}
	return o
}

func (o storyArgs) flag(name string) bool {
	return slices.Contains(o.positional, name)
}

func (o storyArgs) num(name string) uint64 { return o.parseNumber(cmp.Or(o.values[name], "0")) }

func (o storyArgs) dur(name string) int64 { return o.parseDuration(cmp.Or(o.values[name], "0s")) }

// optDur and optNum return nil if the option is absent.
func (o storyArgs) optDur(name string) *int64 {
	if _, ok := o.values[name]; !ok {
		return nil
	}
	return new(o.dur(name))
}

func (o storyArgs) optNum(name string) *uint32 {
	if _, ok := o.values[name]; !ok {
		return nil
	}
	return new(uint32(o.num(name)))
}

func (o storyArgs) optPriority() *int32 {
	text, ok := o.values["priority"]
	if !ok {
		return nil
	}
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil {
		o.Fatal(err)
	}
	return new(int32(n))
}

// numbers parses a list such as "3,5".
func (o storyArgs) numbers(name string) (out []uint64) {
	if o.values[name] == "" {
		return nil
	}
	for text := range strings.SplitSeq(o.values[name], ",") {
		out = append(out, o.parseNumber(text))
	}
	return out
}

// queues parses "mail:2,video", and the slots of a queue from "slots.video=2".
func (o storyArgs) queues() (out []*fsmpb.QueueWeight) {
	if o.values["queues"] == "" {
		return nil
	}
	for text := range strings.SplitSeq(o.values["queues"], ",") {
		name, weight, _ := strings.Cut(text, ":")
		out = append(out, &fsmpb.QueueWeight{Queue: name, Weight: uint32(o.parseNumber(cmp.Or(weight, "1"))), Slots: uint32(o.num("slots." + name))})
	}
	return out
}

// kindLimits parses "limit=KIND running=2 rate=10/1s/1".
func (o storyArgs) kindLimits() (out []*fsmpb.KindLimit) {
	for _, kind := range o.names("limit") {
		out = append(out, &fsmpb.KindLimit{Kind: kind, MaxRunning: uint32(o.num("running")), Rate: o.rate("rate")})
	}
	return out
}

// parseSession parses a session id or a worker's name. A name stands for the worker's session,
// which the current entry may be opening.
func (s *story) parseSession(word string) uint64 {
	if id, ok := s.opening[word]; ok {
		return id
	}
	if ses := s.m.SessionOf(word); ses != nil {
		return ses.ID
	}
	n, err := strconv.ParseUint(word, 10, 64)
	if err != nil {
		return 1 << 40 // no such session
	}
	return n
}

// parseAttempt parses "3#7" as task 3 and fence 7.
func (s *story) parseAttempt(word string) (task, fence uint64) {
	a, b, ok := strings.Cut(word, "#")
	if !ok {
		s.Fatalf("want task#fence, got %s", word)
	}
	return s.parseNumber(a), s.parseNumber(b)
}

// parseCommand parses one command. Any command may include "call=client/seq/acked_below[/repeat]",
// and "as=token[/revision]" or "by=principal".
func (s *story) parseCommand(words []string) *fsmpb.Command {
	o := s.parseArgs(words[1:])
	c := s.buildCommand(words[0], o)
	if name, ok := o.values["as"]; ok {
		name, revision, _ := strings.Cut(name, "/")
		s.asToken(c, name, s.parseNumber(cmp.Or(revision, "0")))
	}
	c.Principal = cmp.Or(o.values["by"], c.Principal)
	if text, ok := o.values["call"]; ok {
		parts := strings.Split(text, "/")
		c.Call = &fsmpb.Call{
			Client: fmt.Appendf(nil, "%16s", parts[0]), Seq: s.parseNumber(parts[1]),
			AckedBelow: s.parseNumber(parts[2]), Repeat: len(parts) > 3, Digest: o.num("asks"),
		}
	}
	return c
}

func (s *story) buildCommand(verb string, o storyArgs) *fsmpb.Command {
	switch verb {
	case "submit":
		if _, ok := o.values["batch"]; ok {
			return submitBatchCmd(o.batch(o.values["batch"]), o.specs()...)
		}
		c := submitCmd(o.specs()...)
		if _, ok := o.values["until"]; ok {
			c.GetSubmit().Until = testStartTime + o.dur("until")
		}
		return c
	case "openbatch":
		return openBatchCmd(o.batch(o.positional[0]))
	case "stage":
		return stageCmd(&fsmpb.StageBatch{Batch: s.parseNumber(o.positional[0]), Offset: o.num("offset"), Digest: o.num("digest"), Tasks: o.specs()})
	case "commit":
		return commitCmd(s.parseNumber(o.positional[0]), o.num("total"), o.num("digest"))
	case "cancelbatch":
		return cancelBatchCmd(s.parseNumber(o.positional[0]), o.values["reason"])
	case "retrydead":
		c := &fsmpb.RetryDead{Queue: o.values["queue"], Dependents: o.flag("dependents")}
		if kind, ok := o.values["kind"]; ok {
			c.Kind = &kind
		}
		return retryDeadCmd(c)
	case "assign":
		return assignCmd(s.parseSession(o.positional[0]), uint32(s.parseNumber(o.positional[1])))
	case "complete":
		var items []*fsmpb.Completion
		for _, w := range o.positional[1:] {
			task, fence := s.parseAttempt(w)
			items = append(items, &fsmpb.Completion{
				Task: task, Fence: fence, Digest: o.num("digest"), Result: []byte(o.values["result"]), FollowUp: o.specsByKind("follow_up"),
			})
		}
		return completeCmd(o.positional[0], items...)
	case "fail":
		task, fence := s.parseAttempt(o.positional[1])
		return failCmd(o.positional[0], &fsmpb.Failure{
			Task: task, Fence: fence, Digest: o.num("digest"), Error: o.values["error"], Permanent: o.flag("permanent"),
			RetryAfter: o.dur("after"), Snooze: o.flag("snooze"), Hold: uint32(slices.Index([]string{"", "queue", "key"}, o.values["hold"])), Result: []byte(o.values["result"]),
		})
	case "step":
		task, fence := s.parseAttempt(o.positional[1])
		return stepCmd(o.positional[0], &fsmpb.StepDone{
			Task: task, Fence: fence, Name: o.values["name"], Result: []byte(o.values["result"]), Publish: uint32(o.num("publish")), Answers: o.values["answers"],
		})
	case "park":
		task, fence := s.parseAttempt(o.positional[1])
		kinds := map[string]StepKind{"sleep": StepSleep, "signal": StepSignal, "call": StepCall}
		p := &fsmpb.Park{Kind: uint32(kinds[o.positional[2]]), Name: o.values["name"], Patience: o.dur("for")}
		if p.Kind == uint32(StepCall) {
			p.Call = o.specs()[0]
		}
		return parkCmd(o.positional[0], task, fence, p)
	case "signal":
		signal := &fsmpb.Signal{
			Task: s.parseNumber(o.positional[0]), Name: o.values["name"], Payload: []byte(o.values["payload"]), RequestId: o.values["request"], Ask: o.flag("ask"),
			UniqueKey: o.values["unique"], Queue: o.values["queue"],
		}
		if kind, ok := o.values["kind"]; ok {
			signal.Kind = &kind
		}
		return signalCmd(signal)
	case "release":
		task, fence := s.parseAttempt(o.positional[1])
		reasons := map[string]HandbackReason{"cannot": HandbackCannotRun, "unwell": HandbackUnwell}
		return releaseCmd(o.positional[0], &fsmpb.Handback{
			Task: task, Fence: fence, Reason: uint32(reasons[o.values["why"]]), Detail: o.values["detail"], Program: o.values["program"],
		})
	case "progress":
		task, fence := s.parseAttempt(o.positional[0])
		return saveProgressCmd(&fsmpb.AttemptProgress{Task: task, Fence: fence, Done: s.parseNumber(o.values["done"])})
	case "kill":
		return killCmd(o.values["reason"], o.ids()...)
	case "cancel":
		return cancelCmd(o.values["reason"], o.ids()...)
	case "retry":
		return &fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{
			Tasks: o.ids(), Dependents: o.flag("dependents"), AtOnce: o.flag("at_once"), Change: o.change(),
		}}}
	case "sweep":
		return sweepCmd(&fsmpb.Sweep{Reason: o.values["reason"], What: o.filter()})
	case "change":
		return changeCmd(o.change(), o.ids()...)
	case "change-all":
		return sweepCmd(&fsmpb.Sweep{What: o.filter(), Action: uint32(SweepUpdate), Change: o.change()})
	case "retry-all":
		return sweepCmd(&fsmpb.Sweep{What: o.filter(), Action: uint32(SweepRetry), Change: o.change(), Dependents: o.flag("dependents")})
	case "delete":
		return deleteCmd(o.ids()...)
	case "forget":
		return forgetCmd(o.positional...)
	case "open":
		open := o.open()
		if ses := s.m.SessionOf(open.Worker); ses == nil || (ses.Boot != open.Boot && open.Takeover) {
			s.opening[open.Worker] = s.m.sessions.lastID + uint64(len(s.opening)) + 1
		}
		return openCmd(open)
	case "update":
		up := &fsmpb.UpdateSession{
			Session: s.parseSession(o.positional[0]), Queues: o.queues(), Slots: uint32(o.num("slots")), Draining: o.flag("draining"),
			PollSeq: o.num("poll"), PollMax: uint32(o.num("max")), Beats: o.flag("beats"), Labels: o.labels("labels"),
			Unconfirmed: o.numbers("unconfirmed"), Unreceived: o.numbers("unreceived"),
		}
		if _, ok := o.values["held"]; ok {
			up.PollHeld = &fsmpb.PollHeld{Fences: o.numbers("held")}
		}
		if _, ok := o.values["stuck"]; ok {
			up.Stuck = &fsmpb.StuckSlots{Fences: o.numbers("stuck")}
		}
		return updateCmd(up)
	case "close":
		return closeCmd(s.parseSession(o.positional[0]))
	case "expire":
		return expireCmd(s.parseSession(o.positional[0]))
	case "tick":
		if _, ok := o.values["spare"]; ok {
			return sparingTickCmd(testStartTime + o.dur("spare"))
		}
		return tickCmd()
	case "delete-queue":
		return deleteQueueCmd(o.positional[0], o.flag("records"))
	case "queue":
		return queueCmd(o.queue())
	case "schedule":
		return scheduleCmd(o.schedule())
	case "pause":
		return pauseScheduleCmd(o.positional[0], true)
	case "resume":
		return pauseScheduleCmd(o.positional[0], false)
	case "unschedule":
		return deleteScheduleCmd(o.positional[0])
	case "trigger":
		return o.trigger()
	case "fire":
		return fireCmd(o.fire())
	case "member":
		return memberCmd(&fsmpb.SetMember{Name: o.positional[0], ServerId: o.values["id"], Level: uint32(o.num("level"))})
	case "remove-member":
		return removeMemberCmd(o.positional[0], o.positional[1])
	case "drain":
		return drainCmd(o.positional[0], o.flag("undo"))
	case "push":
		return pushCmd(&fsmpb.SetPush{Addr: o.positional[0], Fixed: o.flag("fixed"), Remove: o.flag("off")})
	case "remove":
		return removeCmd(o.positional[0], o.flag("force"))
	case "finalize":
		return finalizeCmd(uint32(o.num("level")))
	case "token":
		return tokenCmd(o.token())
	case "remove-token":
		return removeTokenCmd(o.positional[0], o.flag("pause"))
	case "issuer":
		return o.issuer()
	case "remove-issuer":
		return removeIssuerCmd(o.positional[0])
	case "login":
		return o.login()
	case "upload":
		return openBlobCmd(&fsmpb.OpenBlob{Size: uint32(o.num("size")), Blob: o.values["blob"], Task: o.num("task"), Fence: o.num("fence"), Prepare: o.flag("prepare")})
	case "chunk":
		return writeBlobCmd(&fsmpb.WriteBlob{Upload: s.parseNumber(o.positional[0]), Data: []byte(o.values["data"]), Blob: o.values["blob"]})
	case "detach":
		return releaseAttachmentsCmd(o.numbers("tasks")...)
	case "logout":
		return logoutCmd(o.positional[0])
	case "retention":
		return retentionCmd(s.parseNumber(o.positional[0]))
	case "resume-restored":
		return resumeRestoredCmd()
	case "archive":
		return archiveCmd(int64(o.num("days")) * oneDay)
	case "lock":
		return lockCmd(true)
	case "unlock":
		return lockCmd(false)
	}
	s.Fatalf("no such input: %s", verb)
	return nil
}

// token parses "ci lines=a,b may=work:mail+submit". Each item of lines is a secret, which may have
// an expiry, as in "a:1h".
func (o storyArgs) token() *fsmpb.SetToken {
	t := &fsmpb.SetToken{Name: o.positional[0], Revision: o.num("revision"), Rights: strings.Split(o.values["may"], "+"), From: o.names("from"), Rate: uint32(o.num("rate"))}
	t.Issuer, t.Subject = o.values["issuer"], o.values["subject"]
	if _, ok := o.values["expires"]; ok {
		t.Expires = o.now + o.dur("expires")
	}
	for _, line := range o.names("lines") {
		line, end, limited := strings.Cut(line, ":")
		expires := int64(0)
		if limited {
			expires = o.now + o.parseDuration(end)
		}
		t.Secrets = append(t.Secrets, newTestSecret(line, expires))
	}
	return t
}

func (o storyArgs) ids() (ids []uint64) {
	for _, w := range o.positional {
		if w[0] >= '0' && w[0] <= '9' {
			ids = append(ids, o.parseNumber(w))
		}
	}
	return ids
}

func (o storyArgs) open() *fsmpb.OpenSession {
	worker, boot := splitWorker(o.positional[0])
	return &fsmpb.OpenSession{
		Worker: worker, Boot: boot, Queues: o.queues(), Slots: uint32(o.num("slots")),
		Labels: o.labels("labels"), Held: o.numbers("held"), Takeover: o.flag("takeover"), Pull: o.flag("pull"), Push: o.values["push"],
		Kinds: o.names("kinds"), Programs: o.names("programs"), Stuck: o.numbers("stuck"), Steps: o.flag("steps"),
		Has: o.amounts("has"), Blobs: o.flag("blobs"), App: o.values["app"], Schedules: o.labels("declares"),
		Supervises: o.flag("supervises"), Limits: o.kindLimits(),
	}
}

// timeAt parses a time relative to the start of the story. It returns 0 if the option is absent.
func (o storyArgs) timeAt(name string) int64 {
	if _, ok := o.values[name]; !ok {
		return 0
	}
	return testStartTime + o.dur(name)
}

func (o storyArgs) queue() *fsmpb.SetQueue {
	q := &fsmpb.SetQueue{Queue: o.positional[0], ResumeAt: o.timeAt("until")}
	if o.flag("pause") || o.flag("resume") {
		q.Paused = new(o.flag("pause"))
	}
	d := &fsmpb.QueueSettings{
		Priority: o.optPriority(), Timeout: o.optDur("timeout"), MaxAttempts: o.optNum("attempts"), Retain: o.optDur("retain"),
		BackoffBase: o.optDur("backoff"), MaxRunning: o.optNum("running"), MaxRunningPerKey: o.optNum("per_key"), Ageing: o.optDur("ageing"),
	}
	if _, ok := o.values["retain_count"]; ok {
		d.RetainCount = new(o.num("retain_count"))
	}
	d.RetainDead = o.optDur("retain_dead")
	d.IdempotencyWindow = o.optDur("window")
	d.StopGrace = o.optDur("stop_grace")
	if _, ok := o.values["retain_dead_count"]; ok {
		d.RetainDeadCount = new(o.num("retain_dead_count"))
	}
	if _, ok := o.values["retain_dead_bytes"]; ok {
		d.RetainDeadBytes = new(o.num("retain_dead_bytes"))
	}
	if _, ok := o.values["retain_bytes"]; ok {
		d.RetainBytes = new(o.num("retain_bytes"))
	}
	if s, ok := o.values["self_fence"]; ok {
		d.SelfFence = new(s == "true")
	}
	if _, ok := o.values["max_tasks"]; ok {
		d.MaxTasks = new(o.num("max_tasks"))
	}
	if _, ok := o.values["max_bytes"]; ok {
		d.MaxBytes = new(o.num("max_bytes"))
	}
	d.Rate, d.RatePerKey = o.rate("rate"), o.rate("rate_per_key")
	if s, ok := o.values["ordered"]; ok {
		d.Ordered = new(uint32(slices.Index([]string{"off", "on", "strict"}, s)))
	}
	if s, ok := o.values["share"]; ok {
		d.Share = new(s == "true")
	}
	for key, weight := range o.labels("weights") {
		if d.Weights == nil {
			d.Weights = make(map[string]uint32)
		}
		d.Weights[key] = uint32(o.parseNumber(weight))
	}
	if proto.Size(d) > 0 {
		q.Settings = d
	}
	fields := d.ProtoReflect().Descriptor().Fields()
	for name := range strings.FieldsFuncSeq(o.values["unset"], func(r rune) bool { return r == ',' }) {
		q.Unset = append(q.Unset, uint32(fields.ByName(protoreflect.Name(name)).Number()))
	}
	return q
}

// change parses new options for a task, including "to=QUEUE". It returns nil if there are none.
func (o storyArgs) change() *fsmpb.Change {
	c := &fsmpb.Change{Priority: o.optPriority(), Timeout: o.optDur("timeout"), MaxAttempts: o.optNum("attempts"), Delay: o.optDur("delay")}
	if queue, ok := o.values["to"]; ok {
		c.Queue = &queue
	}
	if payload, ok := o.values["payload"]; ok {
		c.Payload = []byte(payload)
	}
	c.KeepStart = o.flag("keep_start")
	if proto.Size(c) == 0 {
		return nil
	}
	return c
}

// rate parses "tokens/period/burst".
func (o storyArgs) rate(name string) *fsmpb.RateLimit {
	text, ok := o.values[name]
	if !ok {
		return nil
	}
	parts := strings.Split(text, "/")
	return &fsmpb.RateLimit{Tokens: uint32(o.parseNumber(parts[0])), Period: o.parseDuration(parts[1]), Burst: uint32(o.parseNumber(parts[2]))}
}

// names parses a list such as "mail,sum".
func (o storyArgs) names(name string) []string {
	return strings.FieldsFunc(o.values[name], func(r rune) bool { return r == ',' })
}

// labels parses a list such as "gpu:1,zone:b".
func (o storyArgs) labels(name string) map[string]string {
	labels := make(map[string]string)
	for pair := range strings.FieldsFuncSeq(o.values[name], func(r rune) bool { return r == ',' }) {
		key, value, _ := strings.Cut(pair, ":")
		labels[key] = value
	}
	return labels
}

// filter parses a task filter, such as "queue=mail state=READY,RUNNING".
func (o storyArgs) filter() *fsmpb.TaskFilter {
	f := &fsmpb.TaskFilter{
		Queue: o.values["queue"], Kind: o.values["kind"], Labels: o.sortedLabels("labels"), Batch: o.num("batch"), Worker: o.values["worker"], WaitsFor: o.values["waits_for"],
		First: o.num("first"), Last: o.num("last"),
	}
	for reason := ForDelay; reason <= ForWorkflow; reason++ {
		if reason.String() == o.values["scheduled_for"] {
			f.ScheduledFor = uint32(reason)
		}
	}
	for name := range strings.FieldsFuncSeq(o.values["state"], func(r rune) bool { return r == ',' }) {
		state := Scheduled
		for state <= Cancelled && state.String() != name {
			state++
		}
		f.States = append(f.States, uint32(state))
	}
	return f
}

// sortedLabels parses labels, and sorts them by key.
func (o storyArgs) sortedLabels(name string) (out []*fsmpb.Label) {
	labels := o.labels(name)
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		out = append(out, &fsmpb.Label{Key: key, Value: labels[key]})
	}
	return out
}

// amounts parses resources, such as "gpu:2,mem:64".
func (o storyArgs) amounts(name string) (out []*fsmpb.Amount) {
	for _, a := range o.sortedLabels(name) {
		out = append(out, &fsmpb.Amount{Name: a.Key, Amount: o.parseNumber(a.Value)})
	}
	return out
}

func (o storyArgs) schedule() *fsmpb.SetSchedule {
	misfire := map[string]Misfire{"": MisfireLast, "last": MisfireLast, "skip": MisfireSkip, "all": MisfireAll}
	overlap := map[string]Overlap{"": OverlapAllow, "allow": OverlapAllow, "skip": OverlapSkip, "cancel_old": OverlapCancelOld, "queue": OverlapQueue}
	task := o.specs()[0]
	task.Replace = false // the replace flag applies to the schedule, not to its task
	return &fsmpb.SetSchedule{
		Schedule: o.positional[0], Cron: o.values["cron"], TimeZone: o.values["zone"], Task: task, Misfire: uint32(misfire[o.values["misfire"]]),
		MaxMisfires: uint32(o.num("max")), Overlap: uint32(overlap[o.values["overlap"]]), Replace: o.flag("replace"), Paused: o.flag("paused"),
		Jitter: o.dur("jitter"), App: o.values["app"], Revision: o.values["revision"],
		DefaultOverlap: o.values["overlap"] == "default", KeepOwner: o.flag("keep_owner"),
		StartAt: o.timeAt("start"), EndAt: o.timeAt("end"), RunAtCreate: o.flag("run_at_create"),
	}
}

// trigger parses "trigger NAME times=1m,2m backfill". Times are relative to the start of the story.
func (o storyArgs) trigger() *fsmpb.Command {
	c := triggerCmd(o.positional[0])
	c.GetTriggerSchedule().Backfill = o.flag("backfill")
	for at := range strings.FieldsSeq(strings.ReplaceAll(o.values["times"], ",", " ")) {
		c.GetTriggerSchedule().FireTimes = append(c.GetTriggerSchedule().FireTimes, testStartTime+o.parseDuration(at))
	}
	return c
}

// fire parses "fire NAME at=1m next=2m". Times are relative to the start of the story, and an
// absent time is 0. The version defaults to the schedule's current version.
func (o storyArgs) fire() *fsmpb.FireItem {
	it := &fsmpb.FireItem{Schedule: o.positional[0], SpecVersion: o.num("version"), Skip: o.flag("skip")}
	it.Move = o.flag("move")
	it.NextLocalTime = int64(o.num("local"))
	if s := o.m.Schedule(o.positional[0]); s != nil && it.SpecVersion == 0 {
		it.SpecVersion = s.Version
	}
	if at, ok := o.values["at"]; ok {
		it.FireTime = testStartTime + o.parseDuration(at)
	}
	if at, ok := o.values["next"]; ok {
		it.NextFire = testStartTime + o.parseDuration(at)
	}
	return it
}

// specs parses a task's options. "n=5" makes five such tasks, and "requests=a,b" makes one for each
// request id. With "links=1>0,2>1", item 1 waits for item 0, and item 2 for item 1.
func (o storyArgs) specs() []*fsmpb.TaskSpec {
	spec := &fsmpb.TaskSpec{
		Queue: o.values["queue"], Kind: o.values["kind"], Payload: []byte(o.values["payload"]), PayloadBlob: o.values["blob"], Attachments: o.names("attach"),
		ContentType: o.values["type"], Priority: o.optPriority(),
		Delay: o.dur("delay"), Timeout: o.optDur("timeout"), MaxAttempts: o.optNum("attempts"),
		BackoffBase: o.optDur("backoff"), BackoffMax: o.optDur("backoff_max"), ExpiresIn: o.dur("expires_in"),
		RequestId: o.values["request"], ContentDigest: o.num("content"), Retain: o.optDur("retain"),
		After: o.numbers("after"), AfterRun: o.flag("run"), OnSuccess: o.specsByKind("on_success"), OnDead: o.specsByKind("on_dead"),
		FollowUp: o.specsByKind("on_end"),
		Require:  o.sortedLabels("require"), Needs: o.amounts("needs"), Labels: o.sortedLabels("labels"), ConcurrencyKey: o.values["key"], UniqueKey: o.values["unique"], UniqueUntilStart: o.flag("until_start"), UniqueUntilResolved: o.flag("until_resolved"),
		Replace: o.flag("replace"), AtLatest: o.dur("at_latest"), SubmittedBy: o.num("from"), Deadline: o.dur("deadline"),
		Traceparent: []byte(o.values["trace"]), Tracestate: o.values["tracestate"], Program: o.values["program"],
	}
	if _, ok := o.values["broadcast"]; ok {
		spec.Broadcast = &fsmpb.BroadcastSpec{
			Selector: o.sortedLabels("broadcast"), Require: uint32(o.num("required")), Patience: o.dur("patience"), Late: o.flag("late"),
		}
	}
	if at, ok := o.values["run_at"]; ok {
		spec.RunAt = testStartTime + o.parseDuration(at)
	}
	var specs []*fsmpb.TaskSpec
	if o.values["n"] == "0" {
		return nil
	}
	for range max(o.num("n"), 1) {
		specs = append(specs, proto.CloneOf(spec))
	}
	for i, id := range strings.FieldsFunc(o.values["requests"], func(r rune) bool { return r == ',' }) {
		if i > 0 {
			specs = append(specs, proto.CloneOf(spec))
		}
		specs[i].RequestId = id
	}
	for _, link := range strings.FieldsFunc(o.values["links"], func(r rune) bool { return r == ',' }) {
		child, parent, _ := strings.Cut(link, ">")
		i := o.parseNumber(child)
		specs[i].AfterItems = append(specs[i].AfterItems, uint32(o.parseNumber(parent)))
	}
	return specs
}

// batch parses the request id and follow-ups of the batch with the given name.
func (o storyArgs) batch(name string) *fsmpb.BatchSpec {
	return &fsmpb.BatchSpec{
		Name: name, RequestId: o.values["batch_request"], ContentDigest: o.num("digest"), FollowUp: o.specsByKind("follow_up"), OnSuccess: o.specsByKind("all_success"),
	}
}

// specsByKind parses a list such as "mail,sum", and returns a task of each kind.
func (o storyArgs) specsByKind(name string) (specs []*fsmpb.TaskSpec) {
	for _, kind := range strings.FieldsFunc(o.values[name], func(r rune) bool { return r == ',' }) {
		specs = append(specs, &fsmpb.TaskSpec{Kind: kind})
	}
	return specs
}
