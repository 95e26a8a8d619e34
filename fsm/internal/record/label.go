package record

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Label is a key and a value. Tasks have labels for searches, and can require labels of workers.
type Label struct{ Key, Value string }

// Compare orders labels by key, and then by value.
func (a Label) Compare(b Label) int {
	return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Value, b.Value))
}

// LabelsFromProto returns labels in canonical form: sorted, without duplicates.
func LabelsFromProto(in []*fsmpb.Label) []Label {
	if len(in) == 0 {
		return nil
	}
	return labelsFromProtoInto(make([]Label, len(in)), in)
}

// labelsFromProtoInto is like LabelsFromProto, but writes into out, which must be as long as in.
func labelsFromProtoInto(out []Label, in []*fsmpb.Label) []Label {
	canonical := true
	for i, label := range in {
		out[i] = Label{label.GetKey(), label.GetValue()}
		canonical = canonical && (i == 0 || out[i-1].Key < out[i].Key)
	}
	if canonical {
		return out
	}
	slices.SortFunc(out, Label.Compare)
	return slices.Compact(out)
}

// Append appends the label's key and value to b, each prefixed by its length, so that different
// labels have different encodings.
func (a Label) Append(b []byte) []byte {
	for _, s := range [...]string{a.Key, a.Value} {
		b = binary.AppendUvarint(b, uint64(len(s)))
		b = append(b, s...)
	}
	return b
}

// Labels returns the labels by which a search finds t.
func (t *Task) Labels() []Label {
	if t.Extras == nil {
		return nil
	}
	return t.Extras.Labels
}

// LabelsToProto is the inverse of LabelsFromProto.
func LabelsToProto(in []Label) (out []*fsmpb.Label) {
	for _, label := range in {
		out = append(out, &fsmpb.Label{Key: label.Key, Value: label.Value})
	}
	return out
}
