package output

import (
	"bytes"
	"context"
	"math/big"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/store/segment"
)

const (
	// askWithin is how long QueryPeers waits for a majority, and askOthersWithin for the rest after that.
	askWithin       = 3 * time.Second
	askOthersWithin = 100 * time.Millisecond
	cachedBlocks    = 2
)

// Reader reads stored output. It is for one goroutine.
type Reader struct {
	s       *Store
	remote  []source        // what QueryPeers has found
	horizon int64           // the latest of the peers
	failed  map[string]bool // peers that did not answer
	cache   []decoded
}

// source is a run and where its data is: in its chunks, or else in a file.
type source struct {
	run
	file fileID
	peer string // who has the file; "": this master
}

type decoded struct {
	file  fileID
	block uint16
	runs  []*run
}

// NewReader returns a Reader of this master's output.
func (s *Store) NewReader() *Reader { return &Reader{s: s, failed: map[string]bool{}} }

// QueryPeers makes later views include the output of a task that the other masters have now. It reports
// whether a majority has answered, so that the views have all durable output.
func (r *Reader) QueryPeers(ctx context.Context, task uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	return r.askAll(ctx, func(p Peer) answer { return p.extents(ctx, task) }, func(a answer) {
		r.remote, r.horizon = append(r.remote, a.found...), max(r.horizon, a.horizon)
	})
}

// askAll asks the peers concurrently, passes their answers to take, and reports whether a majority has answered.
func (r *Reader) askAll(ctx context.Context, ask func(Peer) answer, take func(answer)) bool {
	peers, voters := r.s.cfg.Peers(), 0
	answers := make(chan answer, len(peers))
	for _, p := range peers {
		voters, r.failed[p.ID] = voters+int(bit(p.Voter)), true
		go func() { answers <- ask(p) }() // not awaited: sending to a frozen master outlasts ctx
	}
	need := quorumOf(voters)
	var late <-chan time.Time
	for range peers {
		select {
		case a := <-answers:
			if a.err != nil {
				continue
			}
			take(a)
			r.failed[a.from.ID] = false
			if need -= int(bit(a.from.Voter)); need == 0 {
				late = time.After(askOthersWithin)
			}
		case <-late:
			return true
		case <-ctx.Done():
			return need <= 0
		}
	}
	return need <= 0
}

// answer is what a peer has of a task, or which files it has.
type answer struct {
	from    Peer
	found   []source
	offers  []offer
	horizon int64
	err     error
}

func (p Peer) extents(ctx context.Context, task uint64) answer {
	a := answer{from: p}
	a.horizon, a.err = p.list(ctx, opExtents, task, func(id fileID, d *segment.Cursor) {
		for range d.Count() {
			a.found = append(a.found, source{run{extent: readExtent(d, d.Number())}, id, p.ID})
		}
	})
	return a
}

// SkipTasksWithoutOutput lowers an exclusive upper bound of task ids past tasks of which this master has no output.
func (r *Reader) SkipTasksWithoutOutput(before uint64) (lowered uint64) {
	select {
	case <-r.s.loaded:
	default:
		return before
	}
	note := func(tasks span) {
		if tasks.low < before {
			lowered = max(lowered, min(tasks.high+1, before))
		}
	}
	r.s.mu.Lock()
	defer r.s.mu.Unlock()
	for _, f := range r.s.files {
		for _, tasks := range f.tasks {
			note(tasks)
		}
	}
	for _, b := range r.s.batches {
		for task := range b.byTask {
			note(span{task, task})
		}
	}
	for _, t := range r.s.tails {
		note(span{t.chunks[0].Task, t.chunks[0].Task})
	}
	return lowered
}

// IsCompleteSince reports whether no attempt that started at a time has lost its output without a trace, as far
// as this master and the peers that it has asked know. Call it after View.
func (r *Reader) IsCompleteSince(started int64) bool {
	r.s.mu.Lock()
	defer r.s.mu.Unlock()
	return started > max(r.horizon, r.s.horizon)
}

// View returns the output that a task has now, from a position on, together with some chunks of the caller.
// Errors: ErrBusy, and ctx's.
func (r *Reader) View(ctx context.Context, task uint64, from Position, more []Chunk) (*View, error) {
	s, v := r.s, &View{r: r, from: from}
	add := func(src source) {
		if src.task == task && (src.fence > from.Fence || src.fence == from.Fence && src.end() >= from.Offset) {
			v.sources = append(v.sources, src)
		}
	}
	for _, c := range more {
		add(source{run: runOf(c)})
	}
	for _, one := range s.unwritten(task) { // before the files, to which it moves
		add(source{run: one})
	}
	written, err := s.written(ctx, task)
	if err != nil {
		return nil, err
	}
	for id, extents := range written {
		for _, e := range extents {
			add(source{run: run{extent: e}, file: id})
		}
	}
	for _, src := range r.remote {
		add(src)
	}
	v.sort()
	return v, nil
}

// unwritten returns the runs of a task that are only in memory.
func (s *Store) unwritten(task uint64) (runs []run) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.batches {
		for _, r := range b.byTask[task] {
			runs = append(runs, *r)
		}
	}
	for _, t := range s.tails {
		if t.chunks[0].Task == task {
			for _, c := range t.chunks {
				runs = append(runs, runOf(c))
			}
		}
	}
	return runs
}

// written returns the extents of a task in this master's files. If memory has their indexes, it needs no disk.
func (s *Store) written(ctx context.Context, task uint64) (map[fileID][]extent, error) {
	found := map[fileID][]extent{}
	uncached := func(f *file) bool {
		if !f.mayHave(span{task, task}) {
			return false
		}
		if f.index != nil {
			found[f.id], f.usedAt = f.index.byTask[task], time.Now()
		}
		return f.index == nil
	}
	select {
	case <-s.loaded:
		if len(s.filesWhere(uncached)) == 0 {
			return found, nil
		}
	default:
	}
	return onDisk(ctx, s, func() (map[fileID][]extent, error) {
		for _, f := range s.filesWhere(uncached) {
			found[f.id] = s.extentsIn(f, task)
		}
		return found, nil
	})
}

// extentsIn returns the extents of a task in a file. A file that cannot be read counts as lost.
func (s *Store) extentsIn(f *file, task uint64) []extent {
	f.io.Lock()
	defer f.io.Unlock()
	if s.loadIndex(f) == nil {
		return f.index.byTask[task]
	}
	if !f.removed {
		s.AdvanceHorizon(f.newest)
	}
	return nil
}

// chunksOf returns the data of a source; none if no master can read it.
func (r *Reader) chunksOf(ctx context.Context, src *source) ([]Chunk, error) {
	if src.file == (fileID{}) || src.length == 0 {
		return src.chunks, nil
	}
	i := slices.IndexFunc(r.cache, func(d decoded) bool { return d.file == src.file && d.block == src.block })
	if i < 0 {
		k, err := r.block(ctx, src)
		if k == nil {
			return nil, err
		}
		d := decoded{file: src.file, block: src.block}
		if runs, err := r.s.runsOf(k); err == nil {
			d.runs = runs
		}
		i, r.cache = 0, slices.Insert(r.cache[:min(len(r.cache), cachedBlocks-1)], 0, d)
	}
	for _, one := range r.cache[i].runs {
		if one.extent == src.extent {
			return one.chunks, nil
		}
	}
	return nil, nil
}

// block reads the block of a source from this master's disk, or else from any other master.
func (r *Reader) block(ctx context.Context, src *source) (k *segment.Block, err error) {
	id, number := src.file, uint64(src.block)
	if src.peer == "" {
		k, err = onDisk(ctx, r.s, func() (found *segment.Block, _ error) {
			r.s.get(id, func(n uint64) bool { return n == number }, func(k *segment.Block) bool { found = k; return false })
			return found, nil
		})
		if k != nil {
			return k, nil
		}
	}
	for _, p := range r.s.cfg.Peers() {
		if r.failed[p.ID] && p.ID != src.peer {
			continue
		}
		b, failure := p.get(ctx, id, new(big.Int).Lsh(big.NewInt(1), uint(number)))
		if k = new(segment.Block); failure == nil && k.Read(bytes.NewReader(b), 0, int64(len(b))) == nil {
			return k, nil
		}
		if r.failed[p.ID] = failure != nil; failure != nil && p.ID == src.peer {
			err = ErrBusy // the block exists, so it must not be reported as missing
		}
	}
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	return nil, err
}
