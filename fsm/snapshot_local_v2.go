package fsm

import (
	"encoding/binary"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/logcodec"
	"github.com/taskraft/taskraft/fsm/internal/packed"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// localVersion2 is the header version of an older format of local snapshots, which is read but
// never written. Loading such a snapshot decodes all its tasks, and then encodes them in the
// current block format.
const localVersion2 = 2

// v2IDsPerPage is the size of a page in a version 2 local snapshot. A page is an aligned range of
// consecutive task IDs.
const v2IDsPerPage = 256

// v2Loader loads the tasks of a version 2 local snapshot. That format lists tasks in pages of 256
// consecutive IDs, and in no order within a page. v2Loader therefore buffers one page at a time.
type v2Loader struct {
	// bufferedTasks holds the tasks that have been read from the current range of IDs.
	bufferedTasks [v2IDsPerPage]*Task
	pageNumber    uint64
	groups        []*fsmpb.GroupRecord
	// groupCache holds recently decoded groups of succeeded tasks, keyed by the group's number in
	// the snapshot.
	groupCache map[uint32]*v2SucceededTasks
}

// v2SucceededTasks is a group of tasks that a version 2 local snapshot encodes together. All of
// them have succeeded in their first attempt.
type v2SucceededTasks struct {
	*fsmpb.Group
	// templates holds partial tasks from which the encoded tasks take their common fields: the
	// options, the worker and the result's content type.
	templates          []*Task
	taskExtrasByNumber []*TaskExtras
}

// add buffers a task, so that tasks reach the loader in ID order. If t starts a new page (a range
// of 256 IDs), add first flushes the previous page.
func (v *v2Loader) add(l *snapshotLoader, t *Task) error {
	if t.ID/v2IDsPerPage != v.pageNumber {
		if err := v.flush(l); err != nil {
			return err
		}
		v.pageNumber = t.ID / v2IDsPerPage
	}
	isDuplicate := v.bufferedTasks[uint8(t.ID)] != nil
	v.bufferedTasks[uint8(t.ID)] = t
	return consistentIf(!isDuplicate)
}

// flush passes the buffered tasks of the current page to the loader, in ID order.
func (v *v2Loader) flush(l *snapshotLoader) error {
	if v == nil {
		return nil
	}
	defer clear(v.bufferedTasks[:])
	for _, t := range v.bufferedTasks {
		if t == nil {
			continue
		}
		if err := l.addTask(t); err != nil {
			return err
		}
	}
	return nil
}

// loadSpilled loads ready tasks that were moved to disk, and that differ only in payload and submit
// time. The data on disk consists of the payloads, then 257 offsets of 4 bytes, then each task's
// time, hash and payload CRC32C, and finally the CRC32C of everything after the payloads.
func (v *v2Loader) loadSpilled(l *snapshotLoader, r *fsmpb.SpilledRecord) error {
	const offsets, bytesPerTask = 4 * (v2IDsPerPage + 1), 8 + 8 + 4
	const tailBytes = offsets + bytesPerTask*v2IDsPerPage + 4
	if v == nil || r.First%v2IDsPerPage != 0 || len(r.Tasks) != v2IDsPerPage/8 || r.Payloads > maxFrameBytes || l.m.queueStates[r.Like.GetQueue()] == nil {
		return base.ErrInconsistent
	}
	piece, err := l.openSpilledData(r.Piece)
	if err != nil {
		return err
	}
	b := make([]byte, r.Payloads+tailBytes)
	if err := packed.ReadFull(piece, b, 0); err != nil {
		return packed.WrapCorrupt(err)
	}
	tail, le := b[r.Payloads:], binary.LittleEndian
	if err := packed.VerifyChecksum(tail[:tailBytes-4], le.Uint32(tail[tailBytes-4:])); err != nil {
		return packed.WrapCorrupt(err)
	}
	options := taskFromProto(r.Like, l.m.queueStates[r.Like.Queue]).Options
	for i := range v2IDsPerPage {
		if r.Tasks[i/8]>>(i%8)&1 == 0 {
			continue
		}
		from := le.Uint32(tail[4*i:])
		to := le.Uint32(tail[4*i+4:])
		entry := tail[offsets+bytesPerTask*i:]
		if from > to || to > r.Payloads {
			return base.ErrInconsistent
		}
		if err := packed.VerifyChecksum(b[from:to], le.Uint32(entry[16:])); err != nil {
			return packed.WrapCorrupt(err)
		}
		at := int64(le.Uint64(entry))
		if err := v.add(l, &Task{
			ID: r.First + uint64(i), Generation: 1, State: Ready, Options: options, Attempt: &record.NoAttempt, ResultFields: &record.NoResultFields,
			Payload: record.CloneBytes(b[from:to]), SubmittedAt: at, EligibleAt: at,
		}); err != nil {
			return err
		}
	}
	return nil
}

// addTaskGroupRecord registers a group of succeeded tasks that are encoded together, without
// decoding it. Later records assign IDs to its tasks.
func (v *v2Loader) addTaskGroupRecord(r *fsmpb.GroupRecord) error {
	if v == nil || r.Size > maxFrameBytes {
		return base.ErrInconsistent
	}
	v.groups = append(v.groups, r)
	return nil
}

// loadSucceededTasks loads those succeeded tasks in a range of 256 IDs that are encoded in groups.
// For each such task, r gives the number of its group and its index in that group.
func (v *v2Loader) loadSucceededTasks(l *snapshotLoader, r *fsmpb.GroupedRecord) error {
	if v == nil || r.First%v2IDsPerPage != 0 || len(r.Groups) > v2IDsPerPage {
		return base.ErrInconsistent
	}
	indexes := r.At
	for i, number := range r.Groups {
		if number == 0 {
			continue
		}
		if int(number) > len(v.groups) || len(indexes) == 0 {
			return base.ErrInconsistent
		}
		g, err := v.readGroup(l, number)
		if err != nil {
			return err
		}
		t := g.decodeTask(int(indexes[0]), r.First+uint64(i))
		indexes = indexes[1:]
		if t == nil {
			return base.ErrInconsistent
		}
		if err := v.add(l, t); err != nil {
			return err
		}
	}
	return nil
}

// readGroup returns the decoded group of succeeded tasks that has the given number. It caches up to
// v2IDsPerPage groups, which is as many as one GroupedRecord can refer to.
func (v *v2Loader) readGroup(l *snapshotLoader, number uint32) (*v2SucceededTasks, error) {
	if g := v.groupCache[number]; g != nil {
		return g, nil
	}
	r := v.groups[number-1]
	b := r.Group
	if len(b) == 0 {
		piece, err := l.openSpilledData(r.Piece)
		if err != nil {
			return nil, err
		}
		b = make([]byte, r.Size)
		if err := packed.ReadChecked(piece, b, 0, r.Sum); err != nil {
			return nil, packed.WrapCorrupt(err)
		}
	}
	g, err := decodeV2SucceededTasks(l.m, b)
	if v.groupCache == nil || len(v.groupCache) == v2IDsPerPage {
		v.groupCache = make(map[uint32]*v2SucceededTasks)
	}
	v.groupCache[number] = g
	return g, err
}

func decodeV2SucceededTasks(m *Machine, b []byte) (*v2SucceededTasks, error) {
	g := &v2SucceededTasks{Group: new(fsmpb.Group), taskExtrasByNumber: []*TaskExtras{nil}}
	if err := proto.Unmarshal(b, g.Group); err != nil {
		return nil, packed.WrapCorrupt(err)
	}
	if logcodec.HasUnknownFields(g.Group) || logcodec.AnyHasUnknownFields(g.Common) || logcodec.AnyHasUnknownFields(g.Extras) || slices.ContainsFunc(g.Extras, logcodec.UnknownInExtras) {
		return nil, fmt.Errorf("ended tasks: unknown field: %w", ErrNewer)
	}
	if len(g.Common) == 0 || len(g.Packed) < 2*int(g.Tasks) || (len(g.ExtrasOf) != 0 && len(g.ExtrasOf) != int(g.Tasks)) {
		return nil, base.ErrInconsistent
	}
	q := m.queueStates[g.Common[0].Queue]
	if q == nil {
		return nil, base.ErrInconsistent
	}
	for _, c := range g.Common {
		g.templates = append(g.templates, taskFromProto(c, q))
	}
	for _, x := range g.Extras {
		g.taskExtrasByNumber = append(g.taskExtrasByNumber, q.extrasFromProto(x))
	}
	return g, nil
}

// decodeTask decodes the task at the index at, and gives it the ID id. It returns nil if the
// encoding is malformed. In g.Packed, the encoded tasks are followed by their start offsets, of 2
// bytes each and in reverse order.
func (g *v2SucceededTasks) decodeTask(at int, id uint64) *Task {
	n := int(g.Tasks)
	start := func(at int) int {
		if at == n {
			return len(g.Packed) - 2*n
		}
		return int(binary.LittleEndian.Uint16(g.Packed[len(g.Packed)-2*(at+1):]))
	}
	if at >= n || start(at) >= start(at+1) || start(at+1) > len(g.Packed) || int(g.Packed[start(at)]) >= len(g.templates) {
		return nil
	}
	template, c := g.templates[g.Packed[start(at)]], packed.NewHeadReader(g.Packed[start(at)+1:start(at+1)])
	t := &Task{ID: id, Generation: 1, State: Succeeded, Attempts: 1, Options: template.Options, Attempt: &record.NoAttempt, ResultFields: &record.NoResultFields}
	e := EndedAttempt{Worker: template.Worker, Boot: template.Boot, Cause: CauseCompleted, Verb: VerbComplete}
	t.SubmittedAt = g.At + c.Varint()
	t.EligibleAt = t.SubmittedAt + c.Varint()
	e.StartedAt = t.EligibleAt + c.Varint()
	e.At = e.StartedAt + c.Varint()
	e.Fence, t.ExpiresAt = g.Fence+uint64(c.Varint()), c.Varint()
	requestID, result := c.Varint(), c.Varint()
	e.Digest, _ = c.Uint64(), c.Uint64() // the second value is the task's hash
	if c.Failed() || min(requestID, result) < 0 || uint64(requestID)+uint64(result) > uint64(len(c.Rest())) {
		return nil
	}
	t.FinishedAt = e.At
	t.Ended = []EndedAttempt{e}
	t.RequestID = string(c.Take(int(requestID)))
	if result > 0 || template.ResultContentType != "" {
		t.ResultFields = &ResultFields{Result: record.CloneBytes(c.Take(int(result))), ResultContentType: template.ResultContentType}
	}
	t.Payload = record.CloneBytes(c.Rest())
	if len(g.ExtrasOf) > 0 {
		if int(g.ExtrasOf[at]) >= len(g.taskExtrasByNumber) {
			return nil
		}
		t.Extras = g.taskExtrasByNumber[g.ExtrasOf[at]]
	}
	return t
}
