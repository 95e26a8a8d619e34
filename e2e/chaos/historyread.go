package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/verify/checker"
)

// readHistory records the history that each master has stored. Masters fetch missing history about
// once a minute, so it reads up to three times while something is missing. A deleted task that is
// still readable causes no retry (S41).
func (n *nemesis) readHistory(ctx context.Context, history *checker.History) (err error) {
	isFinal := func(f checker.Finding) bool { return f.ID == "S41" }
	for reads := 1; ; reads++ {
		if history.Kept, err = n.readPartitioned(ctx, history.Archived); err != nil {
			return err
		}
		found := checker.CheckStoredHistory(history)
		if len(found) == 0 || slices.ContainsFunc(found, isFinal) || reads == 3 {
			return writeJSONLines(filepath.Join(n.bed.dir, "kept.jsonl"), history.Kept)
		}
		fmt.Printf("chaos: %s: waiting for the history: %s\n", n.bed.label, found[0].Text)
		if err := sleep.For(ctx, 70*time.Second); err != nil {
			return err
		}
	}
}

// readPartitioned reads the history of each master. It partitions the masters first, because a
// master would otherwise query its peers for missing data.
func (n *nemesis) readPartitioned(ctx context.Context, tasks []checker.ArchivedTask) (all []checker.StoredHistory, err error) {
	ctx, cancel := context.WithTimeout(ctx, faultTimeout)
	defer cancel()
	defer func() { err = errors.Join(err, n.bed.net.Heal()) }()
	for _, m := range n.bed.cluster.Masters() {
		if err := n.bed.net.Block([]string{m.Name}, n.otherMasterNames(m)); err != nil {
			return nil, err
		}
	}
	if err := n.bed.cluster.AwaitNoLeader(ctx); err != nil {
		return nil, err
	}
	for _, m := range n.bed.cluster.Masters() {
		api, err := m.Tasks()
		if err != nil {
			return nil, err
		}
		k := checker.StoredHistory{Master: m.Name, Records: make(map[uint64][]string), Outputs: make(map[uint64]checker.Output)}
		if err := errors.Join(readArchive(ctx, api, &k), readOutputs(ctx, api, tasks, &k), readEvents(ctx, m, &k)); err != nil {
			return nil, fmt.Errorf("read the history of %s: %w", m.Name, err)
		}
		all = append(all, k)
	}
	return all, nil
}

func readArchive(ctx context.Context, api taskraftv1.TaskServiceClient, k *checker.StoredHistory) error {
	req := &taskraftv1.ListTasksRequest{Filter: "archived=true", Full: true, Consistency: taskraftv1.Consistency_STALE}
	for {
		page, err := api.ListTasks(ctx, req)
		for _, t := range page.GetTasks() {
			k.Records[t.GetId()] = append(k.Records[t.GetId()], recordFingerprint(t, t.GetSpec().GetPayload()))
		}
		req.PageToken = page.GetNextPageToken()
		if req.PageToken == "" {
			return err
		}
	}
}

// readOutputs reads concurrently, because each read that finds a gap waits seconds for the other masters.
func readOutputs(ctx context.Context, api taskraftv1.TaskServiceClient, tasks []checker.ArchivedTask, k *checker.StoredHistory) error {
	pages := make([]*taskraftv1.ReadOutputResponse, len(tasks))
	errs := make([]error, len(tasks))
	var reading sync.WaitGroup
	semaphore := make(chan struct{}, 32)
	for i, t := range tasks {
		semaphore <- struct{}{}
		reading.Go(func() {
			pages[i], errs[i] = api.ReadOutput(ctx, &taskraftv1.ReadOutputRequest{Id: t.Task, Fence: t.Fence, Consistency: taskraftv1.Consistency_STALE})
			<-semaphore
		})
	}
	reading.Wait()
	for i, page := range pages {
		if status.Code(errs[i]) == codes.NotFound {
			continue
		}
		if errs[i] != nil {
			return errs[i]
		}
		var data []byte
		for _, chunk := range page.GetOutput() {
			data = append(data, chunk.GetData()...)
		}
		gap := slices.ContainsFunc(page.GetAttempts(), func(a *taskraftv1.AttemptOutput) bool { return !a.GetComplete() })
		k.Outputs[tasks[i].Task] = checker.Output{Digest: digest(data), Complete: !gap}
	}
	return nil
}

func readEvents(ctx context.Context, m *localcluster.Master, k *checker.StoredHistory) error {
	api, err := m.Events()
	if err != nil {
		return err
	}
	for since := "oldest"; ; {
		page, err := api.ListEvents(ctx, &taskraftv1.ListEventsRequest{Since: since, PageSize: 1000})
		if err != nil || page.GetNext() == since {
			return err
		}
		for _, e := range page.GetEvents() {
			text := e.GetError() + e.GetReason() + e.GetDetail()
			k.Events = append(k.Events, checker.LoggedEvent{Index: e.GetIndex(), Task: e.GetTask(), Type: e.GetType(), Text: text})
		}
		since = page.GetNext()
	}
}
