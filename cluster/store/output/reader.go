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
	// quorumTimeout is how long QueryPeers waits for a quorum, and stragglerTimeout is how long it
	// then waits for the remaining peers.
	quorumTimeout    = 3 * time.Second
	stragglerTimeout = 100 * time.Millisecond
	maxCachedBlocks  = 2
)

// Reader reads stored output. It is not safe for concurrent use.
type Reader struct {
	store           *Store
	remote          []locatedRun    // the ranges of output that QueryPeers has found on other masters
	peerLossHorizon int64           // the latest time before which a queried peer may have lost output
	failedPeers     map[string]bool // peers that did not respond
	cache           []decodedBlock
}

// locatedRun is a contiguous range of an attempt's output, together with where its data is. The
// data is in the chunks field if file is zero, and otherwise in that file.
type locatedRun struct {
	outputRun
	file fileID
	peer string // the peer that has the file; "" for this master
}

type decodedBlock struct {
	file  fileID
	block uint16
	runs  []*outputRun
}

// NewReader returns a Reader of this master's output.
func (s *Store) NewReader() *Reader { return &Reader{store: s, failedPeers: map[string]bool{}} }

// QueryPeers makes later views include the output that the other masters currently have for a task.
// It reports whether a quorum responded, in which case the views have all durable output.
func (r *Reader) QueryPeers(ctx context.Context, task uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	return r.queryAll(ctx, func(p Peer) peerResponse { return p.listExtents(ctx, task) }, func(a peerResponse) {
		r.remote = append(r.remote, a.found...)
		r.peerLossHorizon = max(r.peerLossHorizon, a.lossHorizon)
	})
}

// queryAll queries the peers concurrently, passes each successful response to handle, and reports
// whether a quorum responded.
func (r *Reader) queryAll(ctx context.Context, query func(Peer) peerResponse, handle func(peerResponse)) bool {
	peers, voters := r.store.cfg.Peers(), 0
	responses := make(chan peerResponse, len(peers))
	for _, p := range peers {
		voters, r.failedPeers[p.ID] = voters+int(boolToUint(p.Voter)), true
		go func() { responses <- query(p) }() // not awaited, because a send to a paused master can outlast ctx
	}
	need := peersForQuorum(voters)
	var timeout <-chan time.Time
	for range peers {
		select {
		case a := <-responses:
			if a.err != nil {
				continue
			}
			handle(a)
			r.failedPeers[a.from.ID] = false
			need -= int(boolToUint(a.from.Voter))
			if need == 0 {
				timeout = time.After(stragglerTimeout)
			}
		case <-timeout:
			return true
		case <-ctx.Done():
			return need <= 0
		}
	}
	return need <= 0
}

// peerResponse is a peer's answer to a listing. Either found locates one task's output on the peer,
// or offers lists the peer's files.
type peerResponse struct {
	from        Peer
	found       []locatedRun
	offers      []fileOffer
	lossHorizon int64
	err         error
}

func (p Peer) listExtents(ctx context.Context, task uint64) peerResponse {
	a := peerResponse{from: p}
	a.lossHorizon, a.err = p.listPaged(ctx, opExtents, task, func(id fileID, d *segment.Cursor) {
		for range d.Count() {
			a.found = append(a.found, locatedRun{outputRun{extent: readExtent(d, d.Number())}, id, p.ID})
		}
	})
	return a
}

// SkipTasksWithoutOutput lowers an exclusive upper bound on task IDs, skipping tasks for which this
// master has no output.
func (r *Reader) SkipTasksWithoutOutput(before uint64) (lowered uint64) {
	select {
	case <-r.store.loaded:
	default:
		return before
	}
	include := func(tasks taskRange) {
		if tasks.low < before {
			lowered = max(lowered, min(tasks.high+1, before))
		}
	}
	r.store.mu.Lock()
	defer r.store.mu.Unlock()
	for _, f := range r.store.files {
		for _, tasks := range f.tasks {
			include(tasks)
		}
	}
	for _, b := range r.store.batches {
		for task := range b.byTask {
			include(taskRange{task, task})
		}
	}
	for _, t := range r.store.tails {
		include(taskRange{t.chunks[0].Task, t.chunks[0].Task})
	}
	return lowered
}

// IsCompleteSince reports whether any loss of an attempt's output would show as a gap. started is
// the attempt's start time. The result is false if this master or a queried peer may have lost
// output from that time without a trace. Call it after View.
func (r *Reader) IsCompleteSince(started int64) bool {
	r.store.mu.Lock()
	defer r.store.mu.Unlock()
	return started > max(r.peerLossHorizon, r.store.lossHorizon)
}

// View returns a task's current output from a position onward, merged with the caller's extra
// chunks. It fails with ErrBusy or the context's error.
func (r *Reader) View(ctx context.Context, task uint64, from Position, extra []Chunk) (*View, error) {
	s, v := r.store, &View{reader: r, from: from}
	add := func(src locatedRun) {
		if src.task == task && (src.fence > from.Fence || (src.fence == from.Fence && src.end() >= from.Offset)) {
			v.sources = append(v.sources, src)
		}
	}
	for _, c := range extra {
		add(locatedRun{outputRun: newRun(c)})
	}
	// Read the output in memory before the files, so that output that is written in between is not
	// missed.
	for _, pending := range s.unwrittenRuns(task) {
		add(locatedRun{outputRun: pending})
	}
	written, err := s.writtenExtents(ctx, task)
	if err != nil {
		return nil, err
	}
	for id, extents := range written {
		for _, e := range extents {
			add(locatedRun{extent: e, file: id})
		}
	}
	for _, src := range r.remote {
		add(src)
	}
	v.sort()
	return v, nil
}

// unwrittenRuns returns the ranges of a task's output that are only in memory.
func (s *Store) unwrittenRuns(task uint64) (runs []outputRun) {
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
				runs = append(runs, newRun(c))
			}
		}
	}
	return runs
}

// writtenExtents returns the extents of a task in this master's files. It does not read the disk if
// their indexes are cached.
func (s *Store) writtenExtents(ctx context.Context, task uint64) (map[fileID][]extent, error) {
	found := map[fileID][]extent{}
	uncached := func(f *outputFile) bool {
		if !f.mayContain(taskRange{task, task}) {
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
	return runDiskOp(ctx, s, func() (map[fileID][]extent, error) {
		for _, f := range s.filesWhere(uncached) {
			found[f.id] = s.extentsIn(f, task)
		}
		return found, nil
	})
}

// extentsIn returns the extents of a task in a file. A file that cannot be read counts as lost.
func (s *Store) extentsIn(f *outputFile, task uint64) []extent {
	f.ioMu.Lock()
	defer f.ioMu.Unlock()
	if s.loadIndex(f) == nil {
		return f.index.byTask[task]
	}
	if !f.removed {
		s.AdvanceHorizon(f.newestBlockTime)
	}
	return nil
}

// loadChunks returns the output that src refers to, or no chunks if no master can read it.
func (r *Reader) loadChunks(ctx context.Context, src *locatedRun) ([]Chunk, error) {
	if src.file == (fileID{}) || src.length == 0 {
		return src.chunks, nil
	}
	i := slices.IndexFunc(r.cache, func(d decodedBlock) bool { return d.file == src.file && d.block == src.block })
	if i < 0 {
		k, err := r.readBlock(ctx, src)
		if k == nil {
			return nil, err
		}
		d := decodedBlock{file: src.file, block: src.block}
		if runs, err := r.store.decodeRuns(k); err == nil {
			d.runs = runs
		}
		i = 0
		r.cache = slices.Insert(r.cache[:min(len(r.cache), maxCachedBlocks-1)], 0, d)
	}
	for _, candidate := range r.cache[i].runs {
		if candidate.extent == src.extent {
			return candidate.chunks, nil
		}
	}
	return nil, nil
}

// readBlock reads the block that src refers to from this master's disk, or else from any other
// master.
func (r *Reader) readBlock(ctx context.Context, src *locatedRun) (k *segment.Block, err error) {
	id, number := src.file, uint64(src.block)
	if src.peer == "" {
		k, err = runDiskOp(ctx, r.store, func() (found *segment.Block, _ error) {
			r.store.getBlocks(id, func(n uint64) bool { return n == number }, func(k *segment.Block) bool { found = k; return false })
			return found, nil
		})
		if k != nil {
			return k, nil
		}
	}
	for _, p := range r.store.cfg.Peers() {
		if r.failedPeers[p.ID] && p.ID != src.peer {
			continue
		}
		b, failure := p.getBlocks(ctx, id, new(big.Int).Lsh(big.NewInt(1), uint(number)))
		k = new(segment.Block)
		if failure == nil && k.Read(bytes.NewReader(b), 0, int64(len(b))) == nil {
			return k, nil
		}
		r.failedPeers[p.ID] = failure != nil
		if failure != nil && p.ID == src.peer {
			err = ErrBusy // the block exists, so it must not be reported as missing
		}
	}
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	return nil, err
}
