package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/faultbucket"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/verify/checker"
)

// bucketKinds threaten continuous backups.
var bucketKinds = []faultKind{
	{name: "restore from a bad bucket", inject: restoreFromBadBucket},
}

const backupStoreURL = "s3://backups/chaos"

// startBucket starts the bucket that the masters back up to throughout the run.
func (tb *testbed) startBucket() error {
	listener, err := net.Listen("tcp", net.JoinHostPort(tb.net.Host(), "0"))
	if err != nil {
		return err
	}
	tb.bucket = faultbucket.New()
	tb.bucketServer = &http.Server{Handler: tb.bucket}
	go func() { _ = tb.bucketServer.Serve(listener) }() // Serve returns when testbed.close closes the server
	tb.bucketEnv = []string{
		"TASKRAFT_BACKUP_ENDPOINT=http://" + listener.Addr().String(), "TASKRAFT_BACKUP_REGION=local",
		"AWS_ACCESS_KEY_ID=chaos", "AWS_SECRET_ACCESS_KEY=chaos", "no_proxy=*", "NO_PROXY=*",
	}
	tb.cluster.Env = slices.Concat(tb.cluster.Env, tb.bucketEnv, []string{
		"TASKRAFT_BACKUP_STORE=" + backupStoreURL, "TASKRAFT_BACKUP_LOG_INTERVAL=500ms", "TASKRAFT_BACKUP_INTERVAL=20s",
		"TASKRAFT_BACKUP_RETENTION=10m",
	})
	return nil
}

// restoreFromBadBucket restores the cluster's backup into a second cluster, while the bucket first
// rejects all requests, and then throttles some and breaks downloads. The restore must succeed, and
// reach every entry that the store had before the fault.
func restoreFromBadBucket(ctx context.Context, inj *injector, f *checker.Fault) (effect string, err error) {
	f.Target = "s3"
	stored, err := inj.waitForBackup(ctx)
	if err != nil {
		return "", err
	}
	dir, err := os.MkdirTemp(inj.bed.dir, "restored-")
	if err != nil {
		return "", err
	}
	target, err := localcluster.NewCluster(inj.bed.cluster.Binary(), dir, 1, "--insecure", "--await-restore")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, target.Close()) }()
	if err := target.Start(); err != nil {
		return "", err
	}
	if _, err := target.Leader(ctx); err != nil {
		return "", err
	}

	inj.bed.bucket.Set(faultbucket.Faults{Throttle: 1})
	outage := make(chan faultbucket.Counts, 1)
	time.AfterFunc(inj.randomDuration(2, 4), func() { outage <- inj.bed.bucket.Set(faultbucket.Faults{Throttle: 0.05, Break: 0.5}) })
	var restored struct {
		Index uint64 `json:"index,string"`
	}
	err = inj.bed.readStore(ctx, &restored, "restore", "--masters", strings.Join(target.Addrs(), ","))
	during := <-outage
	after := inj.bed.bucket.Set(faultbucket.Faults{})
	if err != nil {
		return "", cmp.Or(context.Cause(ctx), err)
	}
	if restored.Index < stored {
		return "", invariant.Violation("S1", "the restore reached entry %d, but the store had entry %d", restored.Index, stored)
	}
	return fmt.Sprintf("restored entry %d through %d throttled requests and %d broken downloads", restored.Index, during.Throttled+after.Throttled, after.Broken), nil
}

// waitForBackup waits until the store has the entries that the leader has applied so far, and
// returns the index of the last of them.
func (inj *injector) waitForBackup(ctx context.Context) (uint64, error) {
	leader, err := inj.bed.cluster.Leader(ctx)
	if err != nil {
		return 0, err
	}
	status, err := leader.AwaitStatus(ctx)
	if err != nil {
		return 0, err
	}
	applied := status.GetAppliedIndex()
	return applied, localcluster.Poll(ctx, 250*time.Millisecond, "the backup has caught up", func() bool {
		var list struct {
			Backups []struct {
				LastIndex uint64 `json:"last_index"`
			} `json:"backups"`
		}
		err := inj.bed.readStore(ctx, &list, "list") // fails until the first backup exists
		return err == nil && list.Backups[0].LastIndex >= applied
	})
}

// readStore runs a subcommand of `taskraft snapshot` on the bucket, and decodes its output into result.
func (tb *testbed) readStore(ctx context.Context, result any, args ...string) error {
	cmd := exec.CommandContext(ctx, tb.cluster.Binary(), slices.Concat([]string{"snapshot"}, args, []string{"--store", backupStoreURL, "-o", "json"})...)
	cmd.Env = append(os.Environ(), tb.bucketEnv...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("snapshot %s: %w\n%s", args[0], err, &stderr)
	}
	return json.Unmarshal(out, result)
}
