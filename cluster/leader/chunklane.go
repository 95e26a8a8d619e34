package leader

import (
	"slices"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// chunkLane queues blob chunks separately from other commands. An entry with a chunk takes several
// times as long as one without. Chunks therefore get only every other entry while there is other
// work, and never cause a second entry in flight. As a result, the latency of a small command does
// not grow with the number of uploads.
type chunkLane struct {
	inbox              *inbox
	backlog            []*proposal // drained from the inbox, oldest first
	lastEntryHadChunks bool        // the previous entry contained chunks
}

func (c *chunkLane) hasWaiting() bool { return c.inbox.waiting.Load() > 0 }

// hasChunk reports whether a command carries blob data.
func hasChunk(cmd *fsmpb.Command) bool {
	return len(cmd.GetWriteBlob().GetData())+len(cmd.GetOpenBlob().GetFirst().GetData()) > 0
}

// addChunks adds the oldest chunk to the entry, followed by further chunks up to a total of
// fsm.BlobChunk bytes.
func (l *leadership) addChunks(d *entryDraft) {
	c := &l.chunks
	if !c.hasWaiting() {
		return
	}
	c.backlog = c.inbox.drain(c.backlog)
	n, before := 0, d.bytes
	for ; n < len(c.backlog); n++ {
		p := c.backlog[n]
		if d.bytes > before && (d.bytes+p.size > before+fsm.BlobChunk || !l.fits(d, p)) {
			break
		}
		l.addProposal(d, p)
	}
	c.backlog = slices.Delete(c.backlog, 0, n)
	d.hasChunks = d.bytes > before
	c.inbox.waiting.Add(int64(-n))
}

// close rejects the chunks that are not yet in an entry.
func (c *chunkLane) close(err error) {
	c.inbox.close()
	for _, p := range c.inbox.drain(c.backlog) {
		p.reject(err)
	}
	c.backlog = nil
}
