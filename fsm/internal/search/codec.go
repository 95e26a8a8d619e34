package search

import "github.com/taskraft/taskraft/fsm/internal/index"

// Freeze returns a snapshot, which another goroutine may encode while x changes. The snapshot omits
// the index of awaited steps.
func (x *Index) Freeze() *Index {
	frozen := &Index{
		idsByKind: x.idsByKind.freeze(), idsByWorker: x.idsByWorker.freeze(), scheduled: x.scheduled.freeze(),
		labels: x.labels.Freeze(), requestIDs: x.requestIDs.Freeze(),
	}
	for state := range x.idsByState {
		frozen.idsByState[state] = x.idsByState[state].Freeze()
	}
	for trait := range x.idsByTrait {
		frozen.idsByTrait[trait] = x.idsByTrait[trait].Freeze()
	}
	return frozen
}

// Encode writes the parts of the index that Freeze copies.
func (x *Index) Encode(e *index.Encoder) {
	for state := range x.idsByState {
		x.idsByState[state].Encode(e)
	}
	x.idsByKind.encode(e)
	x.idsByWorker.encode(e)
	x.labels.Encode(e)
	x.requestIDs.Encode(e)
	x.scheduled.encode(e)
	for trait := range x.idsByTrait {
		x.idsByTrait[trait].Encode(e)
	}
}

// Decode reads an index that [Index.Encode] has written.
func Decode(d *index.Decoder) Index {
	x := NewIndex()
	for state := range x.idsByState {
		x.idsByState[state] = index.DecodeIDSet(d)
	}
	x.idsByKind.decode(d)
	x.idsByWorker.decode(d)
	x.labels = index.DecodeTermIndex(d)
	x.requestIDs = index.DecodeTermIndex(d)
	x.scheduled.decode(d)
	for trait := range x.idsByTrait {
		x.idsByTrait[trait] = index.DecodeIDSet(d)
	}
	return x
}

// ReplaceWith replaces x with an index that Decode has returned, but preserves x's index of awaited
// steps.
func (x *Index) ReplaceWith(decoded *Index) {
	waits := x.idsByAwaitedStep
	*x = *decoded
	x.idsByAwaitedStep = waits
}

func (s *idSets) freeze() idSets {
	frozen := newIDSets()
	for key, set := range s.setByKey { // order-free: each set is copied under its own key
		if set.Len() > 0 {
			frozen.setByKey[key] = new(set.Freeze())
		}
	}
	return frozen
}

func (s *idSets) encode(e *index.Encoder) {
	e.Len(len(s.setByKey))
	for key, set := range s.setByKey { // order-free: the decoder puts the sets into a map, whatever their order
		e.Text(key)
		set.Encode(e)
	}
}

func (s *idSets) decode(d *index.Decoder) {
	for range d.Items() {
		key := d.Text()
		s.setByKey[key] = new(index.DecodeIDSet(d))
	}
}
