package sim

import (
	"bytes"
	"crypto/sha256"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file replaces some payloads and results with blobs (large values that are uploaded
// separately). It does so in the ordinary commands of clients and workers, so that blobs interact
// with every other feature. Most blobs have only a few bytes, so that they fit the queues' limits.
// The state machine allows such small blobs.

// blobSeedInterval is the interval between the seeds that use blobs. The other seeds draw no random
// numbers for blobs, so that seeds whose numbers are fixed in tests keep producing the same runs.
const blobSeedInterval = 9

func (env *simEnv) hasBlobs() bool { return env.cfg.blobs && env.hasFeature(feature.Blobs) }

// changeBlobLimit periodically changes the limit on blobs, usually so that a few dozen fit.
func (env *simEnv) changeBlobLimit() {
	if !env.cfg.blobs {
		return
	}
	env.every(6*second, func() {
		if env.hasBlobs() {
			set := &fsmpb.SetRetention{BlobBytes: new(env.rng.Uint64N(100) * env.rng.Uint64N(3) << 14)} // 0: the default
			env.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetRetention{SetRetention: set}}, nil)
		}
	})
}

// uploader uploads blobs for a producer, or for an attempt if task is set.
type uploader struct {
	*simEnv
	token       uint64
	queue       string
	task, fence uint64
	// small limits blobs to a few bytes. A large published value would make the state machine prune
	// its history when the value is replaced, which the model does not cover.
	small bool
}

// withBlobs returns a copy of a command in which some values are replaced by blobs, and starts
// their uploads.
func (env *simEnv) withBlobs(c *fsmpb.Command, token uint64) *fsmpb.Command {
	if !env.hasBlobs() || env.faultsOver {
		return c
	}
	c = proto.CloneOf(c)
	newUploader := func(task, fence uint64) uploader {
		return uploader{simEnv: env, token: token, task: task, fence: fence}
	}
	for _, s := range append(c.GetSubmit().GetTasks(), c.GetStageBatch().GetTasks()...) {
		newUploader(0, 0).addBlobsToSpec(s)
	}
	if change := c.GetRetry().GetChange(); change.GetPayload() != nil {
		change.PayloadBlob = newUploader(0, 0).maybeReplace(&change.Payload)
	}
	for _, i := range c.GetComplete().GetItems() {
		u := newUploader(i.Task, i.Fence)
		i.ResultBlob, i.Attachments = u.maybeReplace(&i.Result), u.randomAttachments()
	}
	for _, i := range c.GetFail().GetItems() {
		u := newUploader(i.Task, i.Fence)
		u.addBlobsToChildSpecs(append(i.GetSuspend().GetStart(), i.Park))
		if i.Restart != nil {
			i.Restart.PayloadBlob = u.maybeReplace(&i.Restart.Payload)
		} else if i.Error != "" {
			i.ResultBlob = u.maybeReplace(&i.Result)
		}
	}
	for _, i := range c.GetCheckpoint().GetItems() {
		u := newUploader(i.Task, i.Fence)
		u.addBlobsToChildSpecs(i.Start)
		u.small = i.Publish != 0
		if i.Result != nil {
			i.ResultBlob = u.maybeReplace(&i.Result)
		}
	}
	return c
}

func (u uploader) addBlobsToChildSpecs(waits []*fsmpb.Park) {
	for _, p := range waits {
		u.addBlobsToSpec(p.GetCall())
	}
}

func (u uploader) addBlobsToSpec(s *fsmpb.TaskSpec) {
	u.queue = s.GetQueue()
	if s != nil && s.Broadcast == nil {
		s.PayloadBlob, s.Attachments = u.maybeReplace(&s.Payload), u.randomAttachments()
	}
}

// maybeReplace may empty a value and upload a random blob instead. It returns the blob's reference,
// or "".
func (u uploader) maybeReplace(value *[]byte) string {
	if u.chance(0.75) {
		return ""
	}
	*value = []byte{}
	return u.uploadRandom()
}

func (u uploader) randomAttachments() (refs []string) {
	for u.chance(0.1) {
		refs = append(refs, u.uploadRandom())
	}
	return refs
}

// uploadRandom starts to upload a random value, which often equals that of other uploads, and
// returns its reference. The upload may never succeed.
func (u uploader) uploadRandom() string {
	data := fmt.Append(nil, u.rng.Uint64N(4<<u.rng.IntN(12))*7919)
	if u.chance(0.005) && !u.small {
		data = bytes.Repeat(data, 3*fsm.BlobChunk/len(data))[:fsm.BlobChunk*(1+u.rng.IntN(2))+u.rng.IntN(2)]
	}
	return u.uploadValue(data)
}

func blobRef(data []byte) string { return fmt.Sprintf("%x-%d", sha256.Sum256(data), len(data)) }

// uploadValue starts to upload data, and returns its reference.
func (u uploader) uploadValue(data []byte) string {
	ref := blobRef(data)
	open := &fsmpb.OpenBlob{Size: uint32(len(data)), Queue: u.queue, Task: u.task, Fence: u.fence, Prepare: u.chance(0.03)}
	if u.chance(0.5) {
		open.Blob = ref
	}
	open.NoDisk = u.task != 0 && u.table.DiskExhausted()
	if u.chance(0.005) {
		open.Size = u.rng.Uint32N(2) * (fsm.MaxBlob + 1)
	}
	if !open.Prepare && u.chance(0.7) {
		open.First = u.chunk(ref, data, 0)
	}
	u.proposeStep(&fsmpb.Command{Kind: &fsmpb.Command_OpenBlob{OpenBlob: open}}, func(r fsm.Result) {
		if !open.Prepare {
			u.writeChunks(r.IDs[0], ref, data, len(open.First.GetData()))
		}
	})
	return ref
}

// writeChunks sends the chunks that start at offset and later.
func (u uploader) writeChunks(upload uint64, ref string, data []byte, offset int) {
	if offset < len(data) {
		w := u.chunk(ref, data, offset)
		w.Upload = upload
		u.proposeStep(&fsmpb.Command{Kind: &fsmpb.Command_WriteBlob{WriteBlob: w}}, func(fsm.Result) { u.writeChunks(upload, ref, data, offset+fsm.BlobChunk) })
	}
}

// chunk returns the chunk at an offset, or occasionally an empty chunk, which aborts the upload.
func (u uploader) chunk(ref string, data []byte, offset int) *fsmpb.WriteBlob {
	switch {
	case u.chance(0.02):
		return new(fsmpb.WriteBlob)
	case offset+fsm.BlobChunk < len(data):
		return &fsmpb.WriteBlob{Offset: uint32(offset), Data: data[offset:][:fsm.BlobChunk]}
	}
	return &fsmpb.WriteBlob{Offset: uint32(offset), Data: data[offset:], Blob: ref}
}

// proposeStep proposes one command of an upload. Most bypass the simulated network, so that they
// arrive before the command that refers to the blob.
func (u uploader) proposeStep(c *fsmpb.Command, accepted func(fsm.Result)) {
	c.Token = u.token
	if u.chance(0.02) {
		stampToken(c, u.table.Tokens().Named(tokenNames[0]))
	}
	propose := func() {
		u.propose(c, func(r fsm.Result) {
			if r.Outcome == fsm.Accepted {
				accepted(r)
			}
		})
	}
	if u.chance(0.1) {
		u.send(propose)
	} else {
		propose()
	}
}
