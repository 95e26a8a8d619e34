package rpc

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/output"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	outputSearchTimeout = 500 * time.Millisecond
	maxGrepTextBytes    = 1024
)

const (
	incompleteOutputWarning = "this master has not caught up with the output of the other masters, so lines may be missing: try again later"
	outputGapsWarning       = "the stored output of some tasks has gaps, so lines may be missing: see --keep-output and --complete-output"
)

// outputSearch is the state of a search of task output for one page of matching lines. It visits
// tasks from the newest to the oldest, and two fields record its position. The next task to search
// is the newest one with an id below tasks.before. If that id is tasks.before-1, the task may have
// been searched in part, and resumeAt is the place in its output at which to continue.
type outputSearch struct {
	tasks       taskSearch
	resumeAt    output.Mark
	grep        output.Grep
	numSearched uint64
	warning     string
}

// SearchOutput returns one page of the lines of stored output that contain a text.
func (s *Server) SearchOutput(ctx context.Context, req *taskraftv1.SearchOutputRequest) (*taskraftv1.SearchOutputResponse, error) {
	var v violations
	if text := req.GetText(); text == "" || len(text) > maxGrepTextBytes || strings.ContainsAny(text, "\r\n") {
		v.add("text", "got %d bytes, want 1 to %d without line breaks", len(text), maxGrepTextBytes)
	}
	q := &outputSearch{
		tasks: taskSearch{
			read:   leader.ReadOptions{Level: v.parseConsistency(req.GetConsistency(), leader.Stale), MinIndex: req.GetMinIndex()},
			filter: v.parseFilter(req.GetFilter()), visible: newRowFilter(ctx, rights.Read), size: scanBatchTasks,
		},
		grep: output.Grep{Text: req.GetText(), IgnoreCase: req.GetIgnoreCase(), Limit: v.parsePageSize(req.GetPageSize())},
	}
	scope := fmt.Sprintln(req.GetText(), req.GetIgnoreCase(), req.GetFilter())
	v.parseNumericPageToken(req.GetPageToken(), scope, &q.tasks.before, &q.resumeAt.Fence, &q.resumeAt.Offsets[0], &q.resumeAt.Offsets[1])
	if err := v.err(); err != nil {
		return nil, err
	}
	more, err := s.searchOutput(ctx, q)
	if err != nil {
		return nil, s.toStatus(err)
	}
	out := &taskraftv1.SearchOutputResponse{Searched: q.numSearched, Position: s.position(q.tasks.position), Warning: cmp.Or(q.warning, q.tasks.warning)}
	for _, l := range q.grep.Lines {
		out.Lines = append(out.Lines, &taskraftv1.OutputLine{
			Task: l.Task, Fence: l.Fence, Attempt: l.Attempt, Stream: taskraftv1.OutputStream(l.Stream), Text: l.Text,
		})
	}
	if more {
		out.NextPageToken = encodeNumericPageToken(scope, q.tasks.before, q.resumeAt.Fence, q.resumeAt.Offsets[0], q.resumeAt.Offsets[1])
	}
	return out, nil
}

func (s *Server) searchOutput(ctx context.Context, q *outputSearch) (more bool, _ error) {
	reader, err := s.node.OutputReader()
	if err != nil {
		return false, err
	}
	if !reader.CatchUp(ctx) {
		q.warning = incompleteOutputWarning
	}
	q.grep.Until = time.Now().Add(outputSearchTimeout)
	for {
		q.tasks.tasks = nil
		if err := s.searchTasks(ctx, &q.tasks); err != nil {
			return false, err
		}
		if q.warning == "" {
			q.warning = s.outputNotStoredWarning(ctx, q.tasks.tasks)
		}
		for i, t := range q.tasks.tasks {
			if q.tasks.before != t.GetId()+1 {
				q.tasks.before, q.resumeAt = t.GetId()+1, output.Mark{}
			}
			if i > 0 && time.Now().After(q.grep.Until) {
				return true, nil
			}
			view, err := reader.View(ctx, t.GetId(), q.resumeAt.Position(), nil)
			if err != nil {
				return false, err
			}
			// Check for gaps only if the search of this task starts at the beginning of its output.
			// A view that starts at q.resumeAt reports all earlier output as missing.
			if q.resumeAt == (output.Mark{}) && slices.ContainsFunc(view.Attempts(), func(a output.Attempt) bool { return a.Missing > 0 }) {
				q.warning = cmp.Or(q.warning, outputGapsWarning)
			}
			var done bool
			if q.resumeAt, done, err = q.grep.Search(ctx, view, q.resumeAt); !done {
				return true, err
			}
			q.numSearched++
		}
		q.tasks.before = reader.SkipTasksWithoutOutput(q.tasks.lowestSearchedID)
		q.resumeAt = output.Mark{}
		more = q.tasks.before > 1
		if !more || time.Now().After(q.grep.Until) {
			return more, nil
		}
	}
}

// outputNotStoredWarning returns a warning about a setting that prevents the output of some of the
// tasks from being stored, or "" if there is no such setting.
func (s *Server) outputNotStoredWarning(ctx context.Context, tasks []*taskraftv1.Task) (warning string) {
	// The error is ignored: the search has just read the state, and its result is valid without the
	// warning.
	_, _ = s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
		for _, t := range tasks {
			switch q := m.Queue(t.GetSpec().GetQueue()); {
			case t.GetSpec().GetCompleteOutput():
				continue
			case m.ArchiveFor() == 0:
				warning = "only complete output is stored while the archive is off: see taskraft cluster retention --archive"
			case q != nil && q.Settings.KeepOutput != nil && *q.Settings.KeepOutput == 0:
				warning = fmt.Sprintf("queue %s stores only complete output: see taskraft queue set --keep-output", t.GetSpec().GetQueue())
			default:
				continue
			}
			return
		}
	})
	return warning
}
