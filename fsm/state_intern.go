package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// maxInternedOptions limits the number of distinct Options values that a queue interns.
const maxInternedOptions = 256

// optionsInterner lets tasks of a queue that have equal options share one copy, because a backlog
// usually has few distinct options. It is not part of the replicated state: dropping it affects
// only memory use.
type optionsInterner struct {
	// latestPerTaskKind caches the most recently used options of each task kind, for a small number
	// of kinds. Scanning it avoids hashing the options.
	latestPerTaskKind []*Options
	sharedCopyByValue map[Options]*Options
}

// internOptions returns the shared copy of o.
func (q *queueState) internOptions(o Options) *Options {
	s := &q.optionsInterner
	i := slices.IndexFunc(s.latestPerTaskKind, func(latest *Options) bool { return latest.Kind == o.Kind })
	if i >= 0 && *s.latestPerTaskKind[i] == o {
		return s.latestPerTaskKind[i]
	}
	known := s.sharedCopyByValue[o]
	if known == nil {
		if s.sharedCopyByValue == nil || len(s.sharedCopyByValue) >= maxInternedOptions {
			s.sharedCopyByValue = make(map[Options]*Options)
		}
		c := o // copy here, so that o does not escape and only new options are allocated
		known = &c
		s.sharedCopyByValue[o] = known
	}
	switch {
	case i >= 0:
		s.latestPerTaskKind[i] = known
	case len(s.latestPerTaskKind) < maxGroupsWithoutMap:
		s.latestPerTaskKind = append(s.latestPerTaskKind, known)
	default:
		s.latestPerTaskKind[0] = known
	}
	return known
}

// internExtras saves memory by making x share its required labels, resource needs and concurrency
// key with the queue's other tasks. It first computes x's PoolName, which identifies that
// combination of labels and needs.
func (q *queueState) internExtras(x *TaskExtras) *TaskExtras {
	if !x.IsPlain() {
		x.UpdatePoolName()
		if p := q.pools[x.PoolName()]; p != nil {
			x.SharePool(p.name, p.requiredLabels, p.resourceRequests)
		}
	}
	if k := q.keys[x.ConcurrencyKey]; k != nil {
		x.ConcurrencyKey = k.name
	}
	return x
}

// extrasFromProto decodes a task's optional fields, and returns nil if it has none. Unlike
// record.ExtrasFromProto, it shares memory with other tasks.
func (q *queueState) extrasFromProto(r *fsmpb.TaskRecord) *TaskExtras {
	if record.IsPlainProto(r) && len(r.Labels)+len(r.Traceparent) == 0 {
		if x, ok := q.m.sharedExtrasByConcurrencyKey.ForKey(r.ConcurrencyKey); ok {
			return x
		}
	}
	x := q.internExtras(record.ExtrasFromProto(r))
	q.m.sharedExtrasByConcurrencyKey.Add(x)
	return x
}
