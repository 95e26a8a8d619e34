package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	submitInterval  = 50 * time.Millisecond
	longTaskPeriod  = 12 // one task in this many is long
	longTaskSeconds = 3  // longer than a worker's grace period
)

// taskLoad submits tasks and records their ids.
type taskLoad struct {
	c   *client.Client
	dir string
	ids []uint64
}

func newTaskLoad(masters []string, dir string) (*taskLoad, error) {
	c, err := client.New(client.Config{Masters: masters})
	if err != nil {
		return nil, err
	}
	return &taskLoad{c: c, dir: dir}, nil
}

func (l *taskLoad) close() { _ = l.c.Close() }

// start submits tasks for the newest program until the returned function is called.
func (l *taskLoad) start(ctx context.Context, newest func() int) (stop func() error) {
	submitting, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() {
		tick := time.NewTicker(submitInterval)
		defer tick.Stop()
		for n := 1; ; n++ {
			select {
			case <-tick.C:
			case <-submitting.Done():
				done <- nil
				return
			}
			if err := l.submit(ctx, n, newest()); err != nil {
				done <- err
				return
			}
		}
	}()
	return func() error {
		cancel()
		return <-done
	}
}

func (l *taskLoad) submit(ctx context.Context, n, version int) error {
	seconds := 0
	if n%longTaskPeriod == 0 {
		seconds = longTaskSeconds
	}
	body, err := json.Marshal(map[string]any{
		"argv": []string{programPath(l.dir, version), strconv.Itoa(n), strconv.Itoa(seconds)},
		"env":  map[string]string{"ROLLOUT_DIR": l.dir},
	})
	if err != nil {
		return err
	}
	r, err := l.c.Submit(ctx, client.Task{Kind: "command", Payload: body, ContentType: "application/json", MaxAttempts: 1})
	if err != nil {
		return fmt.Errorf("submit task %d: %w", n, err)
	}
	l.ids = append(l.ids, r.ID)
	return nil
}

// verify waits for every submitted task and counts the outcomes.
func (l *taskLoad) verify(ctx context.Context) (v verdict, err error) {
	v.submitted = len(l.ids)
	for _, id := range l.ids {
		t, err := l.c.Wait(ctx, id)
		clientErr, isClientErr := errors.AsType[*client.Error](err)
		switch {
		case isClientErr && clientErr.Code == codes.NotFound:
			v.missing++
			continue
		case err != nil:
			return v, fmt.Errorf("wait for task %d: %w", id, err)
		case t.GetState() == taskraftv1.TaskState_SUCCEEDED:
			v.succeeded++
		default:
			v.unsuccessful++
			fmt.Printf("rollout: task %d is %v: %s %s\n", id, t.GetState(), t.GetReason(), t.GetError())
		}
		if t.GetCrashes() > 0 {
			v.crashes++
			fmt.Printf("rollout: task %d has %d crashes\n", id, t.GetCrashes())
		}
	}
	twice, err := os.ReadFile(filepath.Join(l.dir, "twice"))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	v.concurrentRuns = bytes.Count(twice, []byte("\n"))
	return v, err
}
