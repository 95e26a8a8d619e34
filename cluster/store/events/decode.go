package events

import (
	"encoding/binary"
	"errors"

	"github.com/taskraft/taskraft/fsm"
)

var errCorruptRecord = errors.New("damaged record")

// Decoder decodes the events in a sequence of length-prefixed records. Call Reset on the zero value
// to use it.
type Decoder struct {
	rest    []byte // the records after the current one
	record  []byte // the undecoded part of the current record
	last    Event
	corrupt bool
}

// Reset starts decoding records.
func (d *Decoder) Reset(records []byte) { *d = Decoder{rest: records, last: d.last} }

// Next returns the next event, or nil after the last. The event is valid until the next call, but
// its strings may be retained.
func (d *Decoder) Next() (*Event, error) {
	for len(d.record) == 0 {
		if len(d.rest) == 0 {
			return nil, nil
		}
		var ok bool
		if d.record, d.rest, ok = cutRecord(d.rest); !ok {
			return nil, errCorruptRecord
		}
		v := Event{Index: d.readUvarint(), Term: d.readUvarint(), Now: int64(d.readUvarint())}
		d.last = v
		if d.corrupt {
			return nil, errCorruptRecord
		}
	}
	d.decodeEvent()
	if d.corrupt {
		return nil, errCorruptRecord
	}
	return &d.last, nil
}

// cutRecord splits the first length-prefixed record from b.
func cutRecord(b []byte) (record, rest []byte, ok bool) {
	n, size := binary.Uvarint(b)
	if size <= 0 || n == 0 || n > uint64(len(b)-size) {
		return nil, nil, false
	}
	return b[size : size+int(n)], b[size+int(n):], true
}

// recordIndex returns the log index of a record's entry.
func recordIndex(record []byte) uint64 {
	index, _ := binary.Uvarint(record)
	return index
}

// decodeEvent decodes one event by applying its changed fields to the previous event.
func (d *Decoder) decodeEvent() {
	v := &d.last
	v.Sub++
	v.Type = Type(d.readByte())
	mask := d.readUvarint()
	if mask >= maskEnd || v.Type == 0 || v.Type >= typeEnd {
		d.corrupt = true
		return
	}
	if mask&hasTask != 0 {
		v.Task += uint64(d.readVarint())
	}
	if mask&hasFence != 0 {
		v.Fence += uint64(d.readVarint())
	}
	if mask&hasState != 0 {
		v.State = fsm.State(d.readByte())
	}
	if mask&hasPrincipal != 0 {
		v.Principal = d.readString()
	}
	if mask&hasSession != 0 {
		v.Session += uint64(d.readVarint())
	}
	if mask&hasWorker != 0 {
		v.Worker = d.readString()
	}
	if mask>>6 != 0 {
		d.decodeRareFields(v, mask)
	}
}

func (d *Decoder) decodeRareFields(v *Event, mask uint64) {
	if mask&hasQueue != 0 {
		v.Queue = d.readString()
	}
	if mask&hasKind != 0 {
		v.Kind = d.readString()
	}
	if mask&hasAttempt != 0 {
		v.Attempt = uint32(d.readUvarint())
	}
	if mask&hasCause != 0 {
		v.Cause = fsm.Cause(d.readByte())
	}
	if mask&hasGeneration != 0 {
		v.Generation = uint32(d.readUvarint())
	}
	if mask&hasError != 0 {
		v.Error = d.readString()
	}
	if mask&hasReason != 0 {
		v.Reason = d.readString()
	}
	if mask&hasBatch != 0 {
		v.Batch = d.readUvarint()
	}
	if mask&hasSchedule != 0 {
		v.Schedule = d.readString()
	}
	if mask&hasOutcome != 0 {
		v.Outcome = fsm.Outcome(d.readByte())
	}
	if mask&hasMember != 0 {
		v.Member = d.readString()
	}
	if mask&hasNumber != 0 {
		v.Number = d.readUvarint()
	}
	if mask&hasCount != 0 {
		v.Count = d.readUvarint()
	}
	if mask&hasDetail != 0 {
		v.Detail = d.readString()
	}
	if mask&hasBroadcast != 0 {
		v.Broadcast = d.readUvarint()
	}
	if mask&hasStep != 0 {
		v.Step = d.readString()
	}
	if mask&hasStepElapsed != 0 {
		v.StepElapsed = d.readVarint()
	}
}

func (d *Decoder) readByte() byte {
	if len(d.record) == 0 {
		d.corrupt = true
		return 0
	}
	b := d.record[0]
	d.record = d.record[1:]
	return b
}

func (d *Decoder) readUvarint() uint64 {
	n, size := binary.Uvarint(d.record)
	if size <= 0 {
		d.corrupt, d.record = true, nil
		return 0
	}
	d.record = d.record[size:]
	return n
}

func (d *Decoder) readVarint() int64 {
	n, size := binary.Varint(d.record)
	if size <= 0 {
		d.corrupt, d.record = true, nil
		return 0
	}
	d.record = d.record[size:]
	return n
}

func (d *Decoder) readString() string {
	n := d.readUvarint()
	if n > uint64(len(d.record)) {
		d.corrupt, d.record = true, nil
		return ""
	}
	s := string(d.record[:n])
	d.record = d.record[n:]
	return s
}
