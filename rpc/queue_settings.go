package rpc

import (
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxRunningLimit = 1_000_000
	maxRateTokens   = 1_000_000
	maxRatePeriod   = 24 * time.Hour
)

// parseQueueSettings validates a change to a queue's settings. It returns the settings to set, and
// the fsmpb field numbers of the settings to unset first.
func (v *violations) parseQueueSettings(in *taskraftv1.QueueSettings, mask *fieldmaskpb.FieldMask) (set *fsmpb.QueueSettings, unset []uint32) {
	if in == nil {
		in = &taskraftv1.QueueSettings{}
	}
	if mask != nil {
		in, unset = v.applyMask(in, mask.GetPaths())
	}
	if mask == nil && proto.Size(in) == 0 {
		v.add("settings", "nothing is set: want at least one setting, or an update_mask")
	}
	const prefix = "settings."
	set = &fsmpb.QueueSettings{
		Priority:    v.checkPriority(prefix+"priority", in.Priority),
		MaxAttempts: v.positive(prefix+"max_attempts", in.MaxAttempts, tasklimit.MinMaxAttempts, tasklimit.MaxMaxAttempts),
		RetainCount: in.RetainCount, RetainBytes: in.RetainBytes,
		RetainDeadCount: in.RetainDeadCount, RetainDeadBytes: in.RetainDeadBytes,
		MaxTasks: in.MaxTasks, MaxBytes: in.MaxBytes, SelfFence: in.SelfFence, RequireSignalRole: in.RequireSignalRole, KeepSteps: in.KeepSteps,
		MaxRunning:       v.checkRunningLimit(prefix+"max_running", in.MaxRunning),
		MaxRunningPerKey: v.checkRunningLimit(prefix+"max_running_per_key", in.MaxRunningPerKey),
		Rate:             v.parseRateLimit(prefix+"rate", in.GetRate()),
		Share:            in.Share,
		Weights:          v.checkWeights(prefix+"weights", in.GetWeights()),
		KeyLimits:        v.checkKeyLimits(prefix+"key_limits", in.GetKeyLimits()),
		RatePerKey:       v.parseRateLimit(prefix+"rate_per_key", in.GetRatePerKey()),
		Ordered:          v.parseOrdering(prefix+"ordered", in.Ordered),
		KeepOutput:       in.KeepOutput,
		Archive:          v.parseArchiving(prefix+"archive", in.Archive),
		ArchivePayloads:  in.ArchivePayloads,
	}
	if n := in.GetKeepOutput(); n > leader.MaxStoredOutputBytes {
		v.add(prefix+"keep_output", "got %d bytes, want at most %d", n, leader.MaxStoredOutputBytes)
	}
	set.BackoffBase, set.BackoffMax = v.parseBackoff(prefix+"backoff", in.GetBackoff())
	if d := in.GetTimeout(); d != nil {
		set.Timeout = new(v.duration(prefix+"timeout", d, tasklimit.MinTimeout, tasklimit.MaxTimeout))
	}
	if d := in.GetRetain(); d != nil {
		set.Retain = new(v.duration(prefix+"retain", d, tasklimit.MinRetain, tasklimit.MaxRetain))
	}
	if d := in.GetRetainDead(); d != nil {
		set.RetainDead = new(v.duration(prefix+"retain_dead", d, time.Second, year))
	}
	if d := in.GetStopGrace(); d != nil {
		set.StopGrace = new(v.duration(prefix+"stop_grace", d, time.Second, 24*time.Hour))
	}
	if d := in.GetIdempotencyWindow(); d != nil {
		set.IdempotencyWindow = new(v.duration(prefix+"idempotency_window", d, time.Second, year))
	}
	if d := in.GetAgeing(); d != nil {
		set.Ageing = new(v.duration(prefix+"ageing", d, time.Millisecond, year))
	}
	return set, unset
}

// applyMask applies an update mask, given as its field paths, to the settings in a request. It
// returns a copy of the settings with only the masked fields. It also returns the fsmpb field
// numbers of the settings to unset: those that are in the mask, but have no value in the request.
func (v *violations) applyMask(in *taskraftv1.QueueSettings, paths []string) (*taskraftv1.QueueSettings, []uint32) {
	out := &taskraftv1.QueueSettings{}
	from, to := in.ProtoReflect(), out.ProtoReflect()
	var unset []uint32
	for _, path := range paths {
		switch field := from.Descriptor().Fields().ByName(protoreflect.Name(path)); {
		case field == nil:
			v.add("update_mask", "got %s, want the name of a setting, as in max_running", quoted(path))
		case from.Has(field):
			to.Set(field, from.Get(field))
		default:
			unset = append(unset, settingFieldNumbers(path)...)
		}
	}
	return out, unset
}

// settingFieldNumbers returns the numbers of the fsmpb.QueueSettings fields that store a setting of
// the API.
func settingFieldNumbers(name string) []uint32 {
	names := []string{name}
	if name == "backoff" {
		names = []string{"backoff_base", "backoff_max"}
	}
	fields := (*fsmpb.QueueSettings)(nil).ProtoReflect().Descriptor().Fields()
	var out []uint32
	for _, name := range names {
		out = append(out, uint32(fields.ByName(protoreflect.Name(name)).Number()))
	}
	return out
}

func (v *violations) checkRunningLimit(field string, n *uint32) *uint32 {
	if n != nil && (*n < 1 || *n > maxRunningLimit) {
		v.add(field, "got %d, want 1 to %d; to stop the queue, pause it", *n, maxRunningLimit)
	}
	return n
}

// checkKeyLimits validates the limits of individual concurrency keys.
func (v *violations) checkKeyLimits(field string, limits map[string]uint32) map[string]uint32 {
	for _, key := range slices.Sorted(maps.Keys(limits)) {
		v.text(field, key, tasklimit.MaxConcurrencyKey)
		if key == "" {
			v.add(field, "a key is empty: tasks without a concurrency key have no limit per key")
		}
	}
	return limits
}

// checkWeights validates the weights of concurrency keys. The state machine checks their total
// number.
func (v *violations) checkWeights(field string, weights map[string]uint32) map[string]uint32 {
	for _, key := range slices.Sorted(maps.Keys(weights)) {
		v.text(field, key, tasklimit.MaxConcurrencyKey)
		if n := weights[key]; n < 1 || n > fsm.MaxWeight {
			v.add(field, "got %d for key %s, want 1 to %d", n, quoted(key), fsm.MaxWeight)
		}
	}
	return weights
}

func (v *violations) parseRateLimit(field string, r *taskraftv1.RateLimit) *fsmpb.RateLimit {
	if r == nil {
		return nil
	}
	out := &fsmpb.RateLimit{Tokens: r.GetTokens(), Burst: max(r.GetBurst(), 1)}
	if out.Tokens < 1 || out.Tokens > maxRateTokens {
		v.add(field+".tokens", "got %d, want 1 to %d", out.Tokens, maxRateTokens)
	}
	if out.Burst > maxRateTokens {
		v.add(field+".burst", "got %d, want 1 to %d", out.Burst, maxRateTokens)
	}
	if r.GetPeriod() == nil {
		v.add(field+".period", "missing, want %v to %v", time.Millisecond, maxRatePeriod)
		return out
	}
	out.Period = v.duration(field+".period", r.GetPeriod(), time.Millisecond, maxRatePeriod)
	if minPeriod := int64(out.Tokens) * int64(time.Microsecond); out.Period > 0 && out.Period < minPeriod {
		v.add(field, "got %d in %v, want at most one per microsecond", out.Tokens, time.Duration(out.Period))
	}
	return out
}

// toAPIQueueSettings converts a queue's settings from their log form.
func toAPIQueueSettings(s *fsmpb.QueueSettings) *taskraftv1.QueueSettings {
	out := &taskraftv1.QueueSettings{
		Priority: s.Priority, RetainCount: s.RetainCount, RetainBytes: s.RetainBytes,
		RetainDeadCount: s.RetainDeadCount, RetainDeadBytes: s.RetainDeadBytes,
		MaxRunning: s.MaxRunning, MaxRunningPerKey: s.MaxRunningPerKey, MaxTasks: s.MaxTasks, MaxBytes: s.MaxBytes, SelfFence: s.SelfFence,
		Share: s.Share, Weights: s.Weights, Rate: toAPIRateLimit(s.Rate), RatePerKey: toAPIRateLimit(s.RatePerKey), RequireSignalRole: s.RequireSignalRole, KeepSteps: s.KeepSteps, KeyLimits: s.KeyLimits,
		Ordered: toAPIOrdering(s.Ordered), KeepOutput: s.KeepOutput,
		Archive: toAPIArchiving(s.Archive), ArchivePayloads: s.ArchivePayloads,
	}
	if s.Timeout != nil {
		out.Timeout = duration(*s.Timeout)
	}
	if s.MaxAttempts != nil {
		out.MaxAttempts = new(int32(*s.MaxAttempts))
	}
	out.Backoff = toAPIBackoff(s.BackoffBase, s.BackoffMax)
	if s.Retain != nil {
		out.Retain = duration(*s.Retain)
	}
	if s.RetainDead != nil {
		out.RetainDead = duration(*s.RetainDead)
	}
	if s.StopGrace != nil {
		out.StopGrace = duration(*s.StopGrace)
	}
	if s.IdempotencyWindow != nil {
		out.IdempotencyWindow = duration(*s.IdempotencyWindow)
	}
	if s.Ageing != nil {
		out.Ageing = duration(*s.Ageing)
	}
	return out
}

func toAPIRateLimit(r *fsmpb.RateLimit) *taskraftv1.RateLimit {
	if r == nil {
		return nil
	}
	return &taskraftv1.RateLimit{Tokens: r.Tokens, Period: duration(r.Period), Burst: r.Burst}
}
