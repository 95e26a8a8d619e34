package runcmd

import (
	"bufio"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash/fnv"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/batchcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/submitcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/input/cmdline"
)

// A run reads all of its inputs before it submits any. A mistake on the last line then runs nothing, and the
// run has an identity, the digest of its commands, by which the same command line finds it again.

const (
	// A run is cut into batches of this size, which bounds the memory of the client and of the masters' staging.
	maxPartTasks = 20_000
	maxPartBytes = 16 << 20
)

// runPlan is the tasks of a run, ready to be submitted.
type runPlan struct {
	base        client.Task
	name        string
	digest      string    // the digest
	lineDigest  string    // the digest of the command line without its inputs
	inputHashes []uint64  // the hashes of their labels, or of the words of groups, sorted
	listTime    time.Time // when the reading of the inputs began
	total       int
	partSizes   []int // the number of tasks in each batch, unless the run has files
	noInputs    bool  // the command has no inputs

	background bool // a script may leave processes running

	fileUsage        blobUsage         // of all tasks
	sources          map[string]string // see fileLister
	largestTaskBytes int64             // the size of a task with its files

	spool   batchcmd.Spool
	reader  *bufio.Reader
	partBuf []client.Task // the last one that was read, whose memory is reused
}

// baseTask returns the options that all tasks of a run have.
func baseTask(a *app.App, f *runFlags) (client.Task, error) {
	t, err := submitcmd.BuildTask(a, &f.task)
	t.Kind, t.ContentType, t.CompleteOutput = taskcmd.ProgramKind, taskcmd.JSONType, true
	t.Timeout, t.MaxAttempts = cmp.Or(t.Timeout, batchcmd.RunTimeout), cmp.Or(t.MaxAttempts, 1)
	return t, err
}

// withCommand returns the task for one input.
func withCommand(t client.Task, input string, payload []byte) client.Task {
	if t.Payload = payload; input != "" {
		labels := map[string]string{batchcmd.InputLabel: input}
		maps.Copy(labels, t.Labels)
		t.Labels = labels
	}
	return t
}

// size is what a task counts towards maxPartBytes. The little that adapting adds is left out, so that every version cuts a run
// at the same places.
func (t runTask) size() int { return max(len(t.identity), len(t.payload)/4) }

// planRun reads and checks the inputs.
func planRun(a *app.App, f *runFlags) (*runPlan, error) {
	base, err := baseTask(a, f)
	if err != nil {
		return nil, err
	}
	p := &runPlan{base: base, listTime: time.Now()}
	// Options that only tune a run, such as --jobs, are no part of its identity. fmt sorts the maps.
	digest := sha256.New()
	options := fmt.Sprintf("%q %q %q %q %v\n", f.name, p.queue(), base.Require, base.Labels, base.Needs)
	if f.files.hasFiles() { // collected files are released, so a run belongs to one directory
		dir, _ := filepath.Abs(f.files.returnDir) // forEachCommand reports it
		options += dir
	}
	digest.Write([]byte(options))
	p.lineDigest = commandLineDigest(a, f, options)
	if len(base.Labels)+2 <= batchcmd.MaxLabels {
		p.base.Labels = map[string]string{batchcmd.LineLabel: p.lineDigest}
		maps.Copy(p.base.Labels, base.Labels)
	}
	slowNotice := time.AfterFunc(taskcmd.ExplainTransientDelay, func() { a.Info("taskraft: still reading the inputs; the tasks start when all have been read") })
	defer slowNotice.Stop()
	var record []byte
	size := 0
	err = forEachCommand(a, f, func(t runTask) error {
		if size += t.size(); len(p.partSizes) == 0 || p.partSizes[len(p.partSizes)-1] == maxPartTasks || size > maxPartBytes {
			p.partSizes, size = append(p.partSizes, 0), t.size()
		}
		p.partSizes[len(p.partSizes)-1]++
		if p.total++; f.files.hasFiles() {
			p.sources = t.sources
			before := p.fileUsage.queueBytes
			p.fileUsage.add(attachmentRefs(t.files), 1)
			p.fileUsage.queueBytes += int64(len(t.payload))
			p.largestTaskBytes = max(p.largestTaskBytes, p.fileUsage.queueBytes-before)
		}
		p.background = p.background || t.background
		record = append(binary.AppendUvarint(record[:0], uint64(len(t.inputLabel))), t.inputLabel...)
		digest.Write(append(binary.AppendUvarint(record, uint64(len(t.identity))), t.identity...))
		record = append(binary.AppendUvarint(record, uint64(len(t.payload))), t.payload...)
		if f.inputs.maxArgs > 1 {
			for word := range strings.FieldsSeq(t.fullInput) {
				p.inputHashes = append(p.inputHashes, hashInput(word))
			}
		} else {
			p.inputHashes = append(p.inputHashes, hashInput(t.inputLabel))
		}
		return p.spool.Add(record)
	})
	if err != nil {
		p.close()
		return nil, err
	}
	p.digest, p.noInputs = hex.EncodeToString(digest.Sum(nil)[:16]), !f.inputs.hasSource()
	p.name = cmdline.Shorten(show.Clean(cmp.Or(f.name, strings.Join(f.command, " "), "shell commands")), 100)
	if !f.resume && !p.noInputs && len(base.Labels)+3 <= batchcmd.MaxLabels {
		p.base.Labels[batchcmd.DigestLabel] = p.digestLabel()
	}
	if f.jobs > 0 {
		p.base.ConcurrencyKey = fsm.KeyWithLimit("run-"+p.digest[:8], f.jobs)
	}
	p.fileUsage.refCounts = nil // only the sums are needed
	slices.Sort(p.inputHashes)
	p.rewind()
	return p, nil
}

func (p *runPlan) queue() string { return cmp.Or(p.base.Queue, "default") }

func (p *runPlan) digestLabel() string { return p.digest[:16] }

func hashInput(label string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(label))
	return h.Sum64()
}

func (p *runPlan) hasInput(label string) bool {
	_, found := slices.BinarySearch(p.inputHashes, hashInput(label))
	return found
}

// rewind makes readPart begin again with the first part.
func (p *runPlan) rewind() { p.reader = bufio.NewReaderSize(p.spool.Reader(), 64<<10) }

// readPart returns the next n tasks, which are valid until the next call.
func (p *runPlan) readPart(n int) ([]client.Task, error) {
	p.partBuf = slices.Grow(p.partBuf[:0], n)
	tasks := p.partBuf[:n]
	for i := range tasks {
		input, payload, err := readRecord(p.reader)
		if err != nil {
			return nil, err
		}
		if t := &tasks[i]; input != "" && t.Labels[batchcmd.InputLabel] != "" {
			t.Labels[batchcmd.InputLabel], t.Payload = input, payload
		} else {
			*t = withCommand(p.base, input, payload)
		}
	}
	return tasks, nil
}

func readRecord(from *bufio.Reader) (input string, payload []byte, _ error) {
	var fields [2][]byte
	for i := range fields {
		size, err := binary.ReadUvarint(from)
		if err == nil {
			fields[i] = make([]byte, size)
			_, err = io.ReadFull(from, fields[i])
		}
		if err != nil {
			return "", nil, fmt.Errorf("read the commands from their temporary file: %w", err)
		}
	}
	return string(fields[0]), fields[1], nil
}

func (p *runPlan) close() { p.spool.Close() }
