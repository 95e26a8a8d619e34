package sim

import (
	"bytes"
	"slices"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// compareBlobs compares the blobs and uploads, and their deadlines, with the model (S49).
func (env *simEnv) compareBlobs() {
	type facts struct {
		upload   uint64
		ref      string
		written  int
		timeLeft int64
	}
	var have, want []facts
	for b := range env.table.Blobs {
		have = append(have, facts{b.Upload, b.Blob, int(b.Written), max(b.Deadline-env.model.Now(), 0)})
	}
	for _, b := range env.model.Blobs() {
		want = append(want, facts{b.Upload, b.Ref, len(b.Data), max(b.Deadline-env.model.Now(), 0)})
	}
	if !slices.Equal(have, want) {
		only := func(a, b []facts) []facts {
			return slices.DeleteFunc(slices.Clone(a), func(f facts) bool { return slices.Contains(b, f) })
		}
		failf("entry %d: blobs differ (S49): %+v, the model has %+v", env.index, only(have, want), only(want, have))
	}
	if have, want := env.table.BlobUsage().Used, env.model.BlobSpace(); have != want {
		failf("entry %d: blobs take %d bytes, the model says %d", env.index, have, want)
	}
}

// compareWeights compares each queue's byte counters with the actual size of its tasks (S50, S52).
func (env *simEnv) compareWeights() {
	charges := env.model.BlobCharges()
	for _, name := range env.model.Queues() {
		q := env.table.Queue(name)
		if live := env.model.LiveBytes(name); q.LiveBytes != live {
			failf("entry %d: queue %s counts %d bytes of unfinished tasks, and has %d (S50)", env.index, name, q.LiveBytes, live)
		}
		if q.BlobCharge != charges[name] {
			failf("entry %d: queue %s is charged %d bytes of blobs, and has %d (S52)", env.index, name, q.BlobCharge, charges[name])
		}
	}
}

// compareBlobBytes reads every blob from m, and compares it with the uploaded bytes (S49).
func (env *simEnv) compareBlobBytes(m *fsm.Machine) {
	for _, b := range env.model.Blobs() {
		for at := 0; b.Ref != "" && at < b.Size; at += fsm.BlobChunk {
			if !bytes.Equal(m.ReadBlob(b.Ref, at), b.Data[at:min(at+fsm.BlobChunk, b.Size)]) {
				failf("entry %d: other bytes than were uploaded (S49) at offset %d of blob %s", env.index, at, b.Ref)
			}
			if at > 0 {
				env.cover["blob of several chunks read"]++
			}
		}
	}
}

// coverBlobs records the coverage of tasks with blobs.
func (env *simEnv) coverBlobs(e fsm.Event, c *fsmpb.Command) {
	switch t := e.Task; {
	case e.Kind == fsm.TaskTrimmed && c.GetOpenBlob() != nil:
		env.cover["record removed for a blob"]++
	case e.Kind == fsm.TaskTrimmed && e.Trim == fsm.TrimBytes && c.GetAssign() != nil:
		env.cover["record removed for a start"]++
	case e.Kind == fsm.TaskSubmitted && env.table.HeldBy(t) == fsm.HeldByBlobs:
		env.cover["queue held for its blobs"]++
	case e.Kind == fsm.TaskUpdated && c.GetRetry().GetChange().GetPayloadBlob() != "":
		env.cover["retried with a blob"]++
	case e.Kind == fsm.TaskAssigned:
		for _, s := range t.Steps().Done {
			if s.Blob != "" {
				env.cover["resumed with the blob of a "+map[fsm.StepKind]string{fsm.StepRun: "step", fsm.StepCall: "child", fsm.StepRestart: "restart"}[s.Kind]]++
			}
		}
	}
}
