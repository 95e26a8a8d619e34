package runcmd

import (
	"bufio"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/runs"
	"github.com/taskraft/taskraft/internal/calls/blobcall"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A run that transfers files is split into batches while it is submitted. A client that attaches
// later need not split it at the same positions. It finds each existing batch by its idempotency
// key, and that batch's size determines where the next one starts.

const (
	// These limits make a batch fit into one message, so that it is accepted or rejected before any
	// file is uploaded.
	maxFilePartTasks, maxFilePartSpecBytes = 500, 256 << 10
	// maxFilePartUploadBytes limits the total size of a batch's files. An upload expires if no task
	// uses it in time, so the last file must be uploaded before the first one expires.
	maxFilePartUploadBytes = 32 << 20
	// feedRetryDelay is the backoff after the masters have rejected a batch for lack of storage.
	feedRetryDelay = 250 * time.Millisecond
)

// fileTask is a task with the files that it sends to its worker, and the names of those that it
// returns.
type fileTask struct {
	client.Task
	files    []cmdpayload.File
	returned []string
}

func (p *runPlan) readFileTask(from *bufio.Reader) (t fileTask, _ error) {
	input, payload, err := readRecord(from)
	if err != nil {
		return t, err
	}
	command, err := cmdpayload.Parse(payload)
	if err != nil {
		return t, err
	}
	t = fileTask{withInputAndPayload(p.base, input, payload), command.Files, command.Return}
	t.Attachments = attachmentRefs(t.files)
	return t, nil
}

// readAhead reads tasks from the plan until f.pending has at least n of them.
func (f *fileRunSubmitter) readAhead(n int) error {
	for len(f.pending) < n {
		t, err := f.plan.readFileTask(f.plan.reader)
		if err != nil {
			return err
		}
		if f.usesUniqueKeys {
			f.assignUniqueKey(&t.Task)
		}
		f.pending = append(f.pending, t)
	}
	return nil
}

// nextPart returns the tasks for the next batch. It returns at least one, and few enough that the
// files of several batches fit into the cluster's storage.
func (f *fileRunSubmitter) nextPart() (part []client.Task, _ error) {
	var usage blobUsage
	var firstBytes int64 // the storage that the first task needs, including the --basefile files that all tasks share
	for size := 0; len(part) < min(f.partTaskLimit, f.plan.total-f.submittedCount()); {
		if err := f.readAhead(len(part) + 1); err != nil {
			return nil, err
		}
		t := f.pending[len(part)].Task
		usage.add(t.Attachments, 1)
		size += proto.Size(t.Spec())
		if len(part) == 0 {
			firstBytes = usage.clusterBytes
		} else if size > maxFilePartSpecBytes || usage.clusterBytes-firstBytes > min((f.inputBudget()-firstBytes)/4, maxFilePartUploadBytes) || usage.queueBytes+int64(size) > f.queueLimit/4 {
			break
		}
		part = append(part, t)
	}
	return part, nil
}

// submitNextPart creates or finds the next batch. If the masters do not have the batch's files, it
// uploads them if upload is set, and otherwise returns the masters' rejection (reason.NoBlob).
func (f *fileRunSubmitter) submitNextPart(ctx context.Context, upload bool) (*taskraftv1.Batch, partOrigin, error) {
	part, err := f.nextPart()
	if err != nil {
		return nil, 0, err
	}
	suffix := fmt.Sprintf(runs.FilesPartSuffix, len(f.batches)+1, f.plan.total)
	b, origin, err := f.submitBatch(ctx, suffix, part)
	if upload && exit.HasReason(err, reason.NoBlob) {
		if err = f.upload(ctx, f.pending[:len(part)]); err == nil {
			b, origin, err = f.submitBatch(ctx, suffix, part)
		}
	}
	if isOutOfSpace(err) && upload && len(f.awaitedTasks) == 0 { // no task of this run will free any space
		f.partTaskLimit = max(len(part)/2, 1)
		if len(part) == 1 && !f.reportedFull && !f.flags.detach {
			f.reportedFull = true
			f.app.Info("taskraft: waiting for room: %v", err)
		}
	}
	if err != nil {
		return nil, 0, err
	}
	n := int(b.GetTotal())
	if err := f.readAhead(n); err != nil {
		return nil, 0, err
	}
	// The batch exists with another size, because an earlier client split the run differently. Do
	// not report that as a change of options.
	if n != len(part) {
		origin = partExisted
	}
	f.pending = slices.Delete(f.pending, 0, n)
	f.partTaskLimit = min(f.partTaskLimit+1, maxFilePartTasks)
	return b, origin, nil
}

// submitBatchBeforeWaiting creates or finds the next batch that must be known before a run that
// transfers files starts waiting for its tasks. Those are the first batch and the batches that
// already exist, or all batches with --detach. After the last of them, it returns a nil batch.
func (f *fileRunSubmitter) submitBatchBeforeWaiting(ctx context.Context) (*taskraftv1.Batch, partOrigin, error) {
	needed := len(f.batches) == 0 || f.flags.detach
	for needed || (f.attached && f.existingParts == len(f.batches)) {
		singleTask := f.partTaskLimit == 1
		b, origin, err := f.submitNextPart(ctx, needed)
		switch tryLater := isOutOfSpace(err) || exit.HasReason(err, reason.NoBlob); {
		case !tryLater, f.flags.detach && singleTask:
			return b, origin, err
		case !needed:
			return nil, 0, nil
		}
		if err := sleep.For(ctx, feedRetryDelay); err != nil {
			return nil, 0, err
		}
	}
	return nil, 0, nil
}

func (f *fileRunSubmitter) upload(ctx context.Context, part []fileTask) error {
	names := make(map[string]string) // maps blob references to file names, or to "" for the dummy attachment
	for _, t := range part {
		for _, ref := range t.Attachments {
			if i := slices.IndexFunc(t.files, func(file cmdpayload.File) bool { return file.Blob == ref }); i >= 0 {
				names[ref] = t.files[i].Name
			} else {
				names[ref] = ""
			}
		}
	}
	// Upload in a fixed order, so that a retry finds its earlier uploads instead of using more
	// space.
	return blobcall.ForEachConcurrently(slices.Sorted(maps.Keys(names)), func(ref string) (err error) {
		data := []byte(fillerAttachment)
		if name := names[ref]; name != "" {
			if data, _, err = cmdpayload.ReadFile(os.OpenFile, name); err == nil && blobRef(data) != ref {
				err = fmt.Errorf("%s has changed since the run began", name)
			}
		}
		if err != nil {
			return exit.With(exit.Conflict, "restore the file to continue, or add --again to start over", "transfer a file: %w", err)
		}
		ctx, cancel := f.app.TransferContext(ctx, blobcall.MaxConcurrentTransfers*len(data))
		defer cancel()
		_, err = f.client.Upload(ctx, f.plan.queue(), data)
		return err
	})
}
