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
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/runs"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/submitcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/input/cmdline"
)

// A run reads all of its inputs before it submits any. A mistake on the last line therefore runs
// nothing. It also gives the run an identity, the digest of its commands, by which the same command
// line finds it again.

const (
	// A run is split into batches of at most this size. That bounds the memory of the client, and
	// the memory in which the masters hold a batch while it is uploaded.
	maxPartTasks = 20_000
	maxPartBytes = 16 << 20
)

// runPlan holds the tasks of a run, ready to be submitted.
type runPlan struct {
	base        client.Task
	name        string
	nameMarks   string    // the run's marks that do not fit into the labels, for the names of its batches
	digest      string    // identifies the run by its options and all of its commands
	lineDigest  string    // the digest of the command line without its inputs
	inputHashes []uint64  // sorted hashes of each task's input or, with --max-args, of its individual words
	listTime    time.Time // when reading the inputs started
	total       int
	partSizes   []int // the number of tasks in each batch; unused if the run transfers files
	noInputs    bool  // the command runs once, without inputs

	fileUsage        blobUsage         // the space that the files of all tasks need
	sources          map[string]string // maps the real path of each transferred file to its name in the task
	largestTaskBytes int64             // the size of the largest task, including its files

	spool   runs.Spool
	reader  *bufio.Reader
	partBuf []client.Task // the tasks of the batch that was read last; the memory is reused
}

// baseTask returns a task with the options that all tasks of a run share.
func baseTask(a *app.App, f *runFlags) (client.Task, error) {
	t, err := submitcmd.BuildTask(a, &f.task)
	t.Kind = taskarg.ProgramKind
	t.ContentType = taskarg.JSONType
	t.CompleteOutput = true
	t.Timeout = cmp.Or(t.Timeout, runs.RunTimeout)
	t.MaxAttempts = cmp.Or(t.MaxAttempts, 1)
	return t, err
}

// withInputAndPayload returns a copy of t that has the given payload, and the input in its label
// runs.InputLabel.
func withInputAndPayload(t client.Task, input string, payload []byte) client.Task {
	t.Payload = payload
	if input != "" {
		labels := map[string]string{runs.InputLabel: input}
		maps.Copy(labels, t.Labels)
		t.Labels = labels
	}
	return t
}

// size returns the bytes that a task counts towards maxPartBytes. It ignores the few bytes that are
// added to the payload for the caller's shell and environment, so that every version splits a run
// at the same positions.
func (t runTask) size() int { return max(len(t.identity), len(t.payload)/4) }

// planRun reads and validates all inputs, and spools their commands. The caller must close the
// plan.
func planRun(a *app.App, f *runFlags) (*runPlan, error) {
	base, err := baseTask(a, f)
	if err != nil {
		return nil, err
	}
	p := &runPlan{base: base, listTime: time.Now()}
	// The digest omits options that only tune a run, such as --jobs. It is deterministic although
	// some options are maps, because fmt prints maps in sorted order.
	digest := sha256.New()
	options := fmt.Sprintf("%q %q %q %q %v\n", f.name, p.queue(), base.Require, base.Labels, base.Needs)
	// Include --return-dir in the digest. The cluster deletes returned files once they are
	// downloaded, so a run cannot deliver them to a second directory.
	if f.files.hasFiles() {
		dir, _ := filepath.Abs(f.files.returnDir) // forEachCommand reports this error
		options += dir
	}
	digest.Write([]byte(options))
	p.lineDigest = commandLineDigest(a, f, options)
	p.addMark(runs.LineLabel, p.lineDigest)
	slowNotice := time.AfterFunc(taskview.ExplainTransientDelay, func() { a.Info("taskraft: still reading the inputs; the tasks start when all have been read") })
	defer slowNotice.Stop()
	var record []byte
	size := 0
	err = forEachCommand(a, f, func(t runTask) error {
		size += t.size()
		if len(p.partSizes) == 0 || p.partSizes[len(p.partSizes)-1] == maxPartTasks || size > maxPartBytes {
			p.partSizes, size = append(p.partSizes, 0), t.size()
		}
		p.partSizes[len(p.partSizes)-1]++
		p.total++
		if f.files.hasFiles() {
			p.sources = t.sources
			before := p.fileUsage.queueBytes
			p.fileUsage.add(attachmentRefs(t.files), 1)
			p.fileUsage.queueBytes += int64(len(t.payload))
			p.largestTaskBytes = max(p.largestTaskBytes, p.fileUsage.queueBytes-before)
		}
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
	if !f.resume && !p.noInputs {
		p.addMark(runs.DigestLabel, p.digestLabel())
	}
	if f.jobs > 0 {
		p.base.ConcurrencyKey = fsm.KeyWithLimit("run-"+p.digest[:8], f.jobs)
	}
	p.fileUsage.refCounts = nil // only the totals are needed
	slices.Sort(p.inputHashes)
	p.rewind()
	return p, nil
}

// addMark records a mark in the labels of the run's tasks if that leaves room for
// runs.InputLabel, and otherwise in the names of the run's batches.
func (p *runPlan) addMark(key, value string) {
	if len(p.base.Labels)+2 > runs.MaxLabels {
		p.nameMarks += runs.FormatMark(key, value)
		return
	}
	labels := map[string]string{key: value}
	maps.Copy(labels, p.base.Labels)
	p.base.Labels = labels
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

// rewind makes readPart start again at the run's first task.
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
		if t := &tasks[i]; input != "" && t.Labels[runs.InputLabel] != "" {
			t.Labels[runs.InputLabel], t.Payload = input, payload
		} else {
			*t = withInputAndPayload(p.base, input, payload)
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
