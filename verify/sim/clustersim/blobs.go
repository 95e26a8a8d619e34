package clustersim

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/verify/checker"
)

const (
	// blobProducer and blobWorker are the client numbers, for newSubmitter, of the clients that
	// submit and run tasks with blobs.
	blobProducer, blobWorker = 44, 45
	// blobQueue is the queue of the tasks with blobs, all of which must finish (L1).
	blobQueue = "blobs"
)

// feedBlobs submits tasks whose payloads are blobs, with a low limit on blobs. The model checks the
// outcomes when it replays the log.
func (c *submitter) feedBlobs(ctx context.Context) {
	limit := &fsmpb.SetRetention{BlobBytes: new(uint64(4 * fsm.BlobChunk))}
	for !c.faultsOver.Load() && sleep(ctx, c.randomDuration(c.rng, 8*time.Second)) == nil {
		switch {
		// Wait until the archive is enabled, which shows that the feature level is high enough for
		// blobs.
		case !c.hasArchive():
		case limit != nil:
			c.proposeUntilApplied(ctx, &fsmpb.Command{Kind: &fsmpb.Command_SetRetention{SetRetention: limit}})
			limit = nil
		default:
			spec := &fsmpb.TaskSpec{Queue: blobQueue, Kind: "k", PayloadBlob: c.uploadBlob(ctx, 0, 0), RequestId: fmt.Sprint(c.name, "-", c.seq)}
			if c.rng.IntN(2) == 0 {
				spec.Retain = new(int64(shortRetention))
			}
			c.journal.recordCall(checker.Op{Client: c.name, Kind: "submit", Request: spec.RequestId, Call: nowNanos(), Return: nowNanos(), Outcome: checker.Maybe})
			_, _ = c.propose(ctx, &fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{spec}}}})
		}
	}
}

// workOnBlobs polls for the tasks of blobQueue, and completes them with blobs as results. Between
// polls it checks the blobs of a random master.
func (c *submitter) workOnBlobs(ctx context.Context) {
	hello := leader.Hello{Worker: c.name, Boot: "b", Queues: []fsm.QueueWeight{{Queue: blobQueue, Weight: 1}}, Slots: 2, TTL: sessionTTL, Blobs: true}
	for seq := uint64(1); sleep(ctx, c.randomDuration(c.rng, 4*time.Second)) == nil; seq++ {
		c.masters[c.rng.IntN(len(c.masters))].checkBlobs(ctx)
		tasks, err := callMaster(ctx, c.caller, c.leader, func(ctx context.Context, n *cluster.Node) ([]*fsm.Task, error) {
			r, _, err := n.Poll(ctx, leader.Poll{Hello: hello, Seq: seq, Max: hello.Slots})
			return r.Tasks, err
		})
		if err != nil {
			c.switchMaster(err)
		}
		for _, t := range tasks {
			done := []*fsmpb.Completion{{Task: t.ID, Fence: t.Fence, ResultBlob: c.uploadBlob(ctx, t.ID, t.Fence)}}
			a, _ := c.propose(ctx, &fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: &fsmpb.Complete{Worker: c.name, Boot: hello.Boot, Items: done}}})
			if slices.Contains(a.res.Outcomes, fsm.Accepted) {
				c.reached("completed with a blob")
			}
		}
	}
}

// uploadBlob uploads a random value, and returns its reference even if the upload fails. It pauses
// between chunks, so that faults and snapshots happen during uploads.
func (c *submitter) uploadBlob(ctx context.Context, task, fence uint64) string {
	data := fmt.Appendf(nil, "%03d", c.rng.IntN(30))
	if c.rng.IntN(6) == 0 {
		data = bytes.Repeat(data, fsm.BlobChunk/3+100)
	}
	ref := blobRef(data)
	open := &fsmpb.OpenBlob{Size: uint32(len(data)), Queue: blobQueue, Task: task, Fence: fence}
	first, _ := c.propose(ctx, &fsmpb.Command{Kind: &fsmpb.Command_OpenBlob{OpenBlob: open}})
	last := first
	for at := 0; at < len(data) && last.res.Outcome == fsm.Accepted && sleep(ctx, c.randomDuration(c.rng, time.Second)) == nil; at += fsm.BlobChunk {
		chunk := &fsmpb.WriteBlob{Upload: first.res.IDs[0], Offset: uint32(at), Data: data[at:min(at+fsm.BlobChunk, len(data))], Blob: ref}
		last, _ = c.propose(ctx, &fsmpb.Command{Kind: &fsmpb.Command_WriteBlob{WriteBlob: chunk}})
	}
	c.reached("upload answered " + last.res.Outcome.String())
	if last.res.Outcome == fsm.Accepted && last.pos.Term != first.pos.Term {
		c.reached("upload continued by another leader")
	}
	return ref
}

func blobRef(data []byte) string { return fmt.Sprintf("%x-%d", sha256.Sum256(data), len(data)) }

// checkBlobs runs auditBlobs on the master's own state, if the master is running (S49).
func (m *master) checkBlobs(ctx context.Context) {
	n, dead := m.runningNode()
	if n == nil {
		return
	}
	var problem error
	_, err := n.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(state *fsm.Machine) { problem = m.auditBlobs(state) })
	select {
	case <-dead: // the process has exited, and its files are gone
	default:
		if err == nil && problem != nil {
			m.failf("%s: %v (S49)", masterName(m.index), problem)
		}
	}
}

// auditBlobs checks the bytes of every blob, and that each has an owner or a deadline. It ignores
// staged tasks, which have no blobs in this simulator.
func (env *simEnv) auditBlobs(m *fsm.Machine) error {
	referenced, fences := make(map[string]bool), make(map[uint64]bool)
	for t := range m.Find(&fsmpb.TaskFilter{Queue: blobQueue}, 0) {
		fences[t.Fence] = true
		for _, ref := range t.OwnedBlobs() {
			referenced[ref] = true
		}
	}
	// An entry without commands can advance the time past a blob's deadline. A tick must then be
	// due immediately. Otherwise a tick must be due by the deadline.
	_, _, stateTime := m.Position()
	due := m.NextDue()
	for b := range m.Blobs {
		var data []byte
		for at := 0; at < int(b.Size); at += fsm.BlobChunk {
			data = append(data, m.ReadBlob(b.Blob, at)...)
		}
		switch {
		case b.Blob != "" && b.Blob != blobRef(data):
			return fmt.Errorf("blob %s has other bytes", b.Blob)
		case !referenced[b.Blob] && (due == 0 || max(b.Deadline, stateTime) < due) && !slices.ContainsFunc(b.Fences, func(f uint64) bool { return fences[f] }):
			return fmt.Errorf("neither an owner nor a deadline keeps %v", b)
		case len(data) > fsm.BlobChunk:
			env.reached("blob of several chunks read")
		}
		delete(referenced, b.Blob)
	}
	for ref := range referenced {
		return fmt.Errorf("a task names the missing blob %s", ref)
	}
	return nil
}
