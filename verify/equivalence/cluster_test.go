package equivalence

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// conditions are the circumstances of a run, none of which may change its outcome.
type conditions struct {
	large     bool // values are stored as blobs
	finalized bool // the cluster starts at feature level 5, and is finalized during the run
	restored  bool // the state is often reloaded from a snapshot, and sometimes restored from a backup
	scarce    bool // few blobs fit, and the disk is sometimes low or nearly full
}

const (
	largeValueBytes = 20_000
	scarceBlobLimit = 20 // the number of blobs that fit if conditions.scarce is set
	maxSlots        = 6
)

// cluster is a single state machine, together with the admission checks of its leader.
type cluster struct {
	*testing.T
	conditions
	machine *fsm.Machine
	index   uint64
	now     int64
	session uint64

	onEntry func(data []byte, done *fsm.Applied) // if set, called after each entry
}

const startTime = 1_800_000_000 * fsm.Second

// emptyCluster returns a cluster at feature level 1 that has applied nothing.
func emptyCluster(t *testing.T, c conditions) *cluster {
	return &cluster{T: t, conditions: c, machine: fsm.New(), now: startTime}
}

func newCluster(t *testing.T, c conditions) *cluster {
	cl := emptyCluster(t, c)
	if c.finalized {
		cl.finalize(5)
	} else {
		cl.finalize(fsm.Level)
	}
	cl.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetArchive{SetArchive: &fsmpb.SetArchive{Retain: fsm.DefaultArchiveFor}}})
	cl.setQueue(reports, &fsmpb.QueueSettings{Retain: new(int64(7 * 24 * fsm.Hour))})
	if c.scarce {
		limit := &fsmpb.SetRetention{BlobBytes: new(uint64(scarceBlobLimit * largeValueBytes))}
		cl.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetRetention{SetRetention: limit}})
	}
	cl.openSession()
	return cl
}

func (c *cluster) apply(cmd *fsmpb.Command) fsm.Result {
	data, err := fsm.EncodeEntry(nil, &fsm.Entry{Level: 1, Term: 1, Now: c.now, Commands: []*fsmpb.Command{cmd}})
	if err != nil {
		c.Fatal(err)
	}
	entry, err := fsm.DecodeEntry(data)
	if err != nil {
		c.Fatal(err)
	}
	c.index++
	done := c.machine.Apply(c.index, 1, entry)
	if c.onEntry != nil {
		c.onEntry(data, done)
	}
	return done.Results[0]
}

func (c *cluster) finalize(level uint32) {
	c.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Name: "n1", Level: level}}})
	c.apply(&fsmpb.Command{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: level}}})
}

func (c *cluster) setQueue(name string, settings *fsmpb.QueueSettings) {
	c.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: name, Settings: settings}}})
}

func (c *cluster) openSession() {
	open := &fsmpb.OpenSession{Worker: "w", Boot: "b", Slots: maxSlots, Steps: true, Blobs: true}
	for _, queue := range append([]string{reports}, workQueues...) {
		open.Queues = append(open.Queues, &fsmpb.QueueWeight{Queue: queue, Weight: 1})
	}
	c.session = c.apply(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: open}}).Session.ID
}

// diskState returns the state of the leader's disk. If conditions.scarce is set, the disk is low
// for 30 s of each minute, and nearly full for 15 of those seconds.
func (c *cluster) diskState() (low, exhausted bool) {
	second := c.now / fsm.Second % 60
	return c.scarce && second >= 5 && second < 35, c.scarce && second >= 10 && second < 25
}

// tick advances the time by d. Like the leader, it proposes a Tick only if one is due or the state
// of the disk has changed.
func (c *cluster) tick(d int64) {
	c.now += d
	low, exhausted := c.diskState()
	due := c.machine.NextDue()
	if (due == 0 || due > c.now) && low == (c.machine.Shortage() != fsm.NotHeld) && exhausted == c.machine.DiskExhausted() {
		return
	}
	tick := &fsmpb.Tick{Exhausted: exhausted}
	if low {
		tick.Shortage, tick.Headroom = uint32(fsm.HeldByDisk), 2*largeValueBytes
	}
	c.apply(&fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: tick}})
}

// restart reloads the state machine from its snapshot. The new state machine spills its tasks
// eagerly.
func (c *cluster) restart() {
	var snapshot bytes.Buffer
	if _, err := c.machine.Snapshot().WriteTo(&snapshot); err != nil {
		c.Fatal(err)
	}
	table, err := fsm.Restore(&snapshot)
	if err != nil {
		c.Fatal(err)
	}
	table.Spill(&fsm.Spill{Eager: true, Keep: func(b []byte) io.ReaderAt { return bytes.NewReader(bytes.Clone(b)) }})
	c.machine = table
}

// restoreBackup simulates restoring a backup into another cluster, and opens a new session there.
func (c *cluster) restoreBackup() {
	c.restart()
	point := c.machine.RebasePoint()
	c.index++
	point.Index = c.index
	point.Term = 1
	point.Now = c.now
	point.Origin = "earlier"
	c.machine.Rebase(point)
	c.openSession()
}

// wireValue is a payload or result as a message carries it: either inline or as a blob reference.
type wireValue struct {
	inline []byte
	blob   string
}

// storeValue converts text to a value. If conditions.large is set, it pads the text and uploads it
// as a blob. It reports false if there is no capacity for the blob.
func (c *cluster) storeValue(text string, owner *fsmpb.OpenBlob) (wireValue, bool) {
	if !c.large {
		return wireValue{inline: []byte(text)}, true
	}
	data := []byte(text + strings.Repeat(" ", largeValueBytes-len(text)))
	ref := fmt.Sprintf("%x-%d", sha256.Sum256(data), len(data))
	owner.Size = largeValueBytes
	owner.Blob = ref
	owner.First = &fsmpb.WriteBlob{Data: data, Blob: ref}
	_, owner.NoDisk = c.diskState()
	outcome := c.apply(&fsmpb.Command{Kind: &fsmpb.Command_OpenBlob{OpenBlob: owner}}).Outcome
	return wireValue{blob: ref}, outcome == fsm.Accepted || outcome == fsm.Existing
}

// loadValue is the inverse of storeValue. It returns "" if the blob has been deleted.
func (c *cluster) loadValue(v wireValue) string {
	if v.blob != "" {
		v.inline = c.machine.ReadBlob(v.blob, 0)
	}
	return string(bytes.TrimSpace(v.inline))
}

// loadResult returns the result of a task, or "" if its record has been deleted.
func (c *cluster) loadResult(id uint64) string {
	t, _ := c.machine.Task(id)
	if t == nil {
		return ""
	}
	return c.loadValue(wireValue{t.Result, t.Blobs().GetResult()})
}
