package fsm

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Label is a key and a value that a session may have and a task may require.
type Label struct{ Key, Value string }

func (a Label) compare(b Label) int {
	return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Value, b.Value))
}

// internExtras completes x, and makes it share strings with tasks that are ready already.
func (q *queueState) internExtras(x *TaskExtras) *TaskExtras {
	if !x.Plain() {
		x.pool = poolName(x.Require, x.Needs)
		if p := q.pools[x.pool]; p != nil {
			x.pool, x.Require, x.Needs = p.name, p.require, p.needs
		}
	}
	if k := q.keys[x.ConcurrencyKey]; k != nil {
		x.ConcurrencyKey = k.name
	}
	return x
}

// labelsOf returns labels in canonical form: sorted, without duplicates.
func labelsOf(in []*fsmpb.Label) []Label {
	if len(in) == 0 {
		return nil
	}
	return labelsInto(make([]Label, len(in)), in)
}

// labelsInto is labelsOf with memory for as many labels.
func labelsInto(out []Label, in []*fsmpb.Label) []Label {
	canonical := true
	for i, label := range in {
		out[i] = Label{label.GetKey(), label.GetValue()}
		canonical = canonical && (i == 0 || out[i-1].Key < out[i].Key)
	}
	if canonical {
		return out
	}
	slices.SortFunc(out, Label.compare)
	return slices.Compact(out)
}

// append appends the label to b, with lengths, so that different labels give different bytes.
func (a Label) append(b []byte) []byte {
	for _, s := range [...]string{a.Key, a.Value} {
		b = binary.AppendUvarint(b, uint64(len(s)))
		b = append(b, s...)
	}
	return b
}
