package snapshots

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/spill"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/verify/faultdisk"
)

// mountFaultDisk mounts a disk that can simulate a power cut, and returns it with its mount point.
func mountFaultDisk(t *testing.T) (d *faultdisk.Disk, dir string) {
	t.Helper()
	disk, dir := filepath.Join(t.TempDir(), "disk"), t.TempDir()
	if err := os.Mkdir(disk, 0o700); err != nil {
		t.Fatal(err)
	}
	d, err := faultdisk.Mount(disk, dir)
	if errors.Is(err, syscall.EPERM) || errors.Is(err, os.ErrNotExist) || errors.Is(err, os.ErrPermission) {
		t.Skipf("nothing can be mounted here: %v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	})
	return d, dir
}

// Once a snapshot is closed, the log that it replaces may be deleted, so it must survive a power
// cut. Raft alone would leave a directory without the entries of its files.
func TestSnapshotSurvivesAPowerCut(t *testing.T) {
	d, dir := mountFaultDisk(t)
	sink := createSnapshot(t, openTestStore(t, dir), 7)
	if _, err := sink.Write([]byte("the table")); err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := d.PowerCut(false); err != nil {
		t.Fatal(err)
	}
	list, err := openTestStore(t, dir).List()
	if err != nil || len(list) != 1 || list[0].Index != 7 {
		t.Errorf("after the power cut: %v, err %v, want the snapshot of entry 7", list, err)
	}
}

// childArgsEnv is set for a child process that acts as one run of a master between two power cuts.
// Its value has the data directory, the path of a full snapshot of the state, the index of the
// snapshot to write, and how far to get with it.
const childArgsEnv = "TASKRAFT_TEST_POWER"

// A closed local snapshot survives a power cut too, whenever the cut occurs. A snapshot that was
// not closed leaves the earlier ones unchanged, and leaves no files. The master runs in a child
// process, because the process that serves the disk must not have files open on it.
func TestLocalSnapshotSurvivesPowerCuts(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	if life := strings.Fields(os.Getenv(childArgsEnv)); len(life) == 4 {
		index, _ := strconv.ParseUint(life[2], 10, 64)
		runPowerCutChild(t, life[0], life[1], index, life[3])
		return
	}
	m := fsm.New()
	commands := []*fsmpb.Command{
		{Kind: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Name: "n1", ServerId: "n1/1", Level: fsm.Level}}},
		{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: fsm.Level}}},
	}
	for i := range 2000 {
		task := &fsmpb.TaskSpec{Queue: "default", Payload: fmt.Appendf(nil, "%01000d", i)}
		commands = append(commands, &fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{task}}}})
	}
	for i, c := range commands {
		m.Apply(uint64(i+1), 1, &fsm.Entry{Level: m.FeatureLevel(), Term: 1, Now: 1, Commands: []*fsmpb.Command{c}})
	}
	whole, err := os.Create(filepath.Join(t.TempDir(), "whole"))
	if err == nil {
		err = errors.Join(StateWriter{Frozen: m.Snapshot()}.WriteFull(whole), whole.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	d, dir := mountFaultDisk(t)
	for i, end := range []string{"closed", "written", "closed", "begun", "cancelled", "closed", "checked"} {
		life := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		life.Env = append(os.Environ(), fmt.Sprintf("%s=%s %s %d %s", childArgsEnv, filepath.Join(dir, "n1"), whole.Name(), i+1, end))
		if out, err := life.CombinedOutput(); err != nil {
			t.Fatalf("life %d: %v\n%s", i+1, err, out)
		}
		if _, err := d.PowerCut(false); err != nil {
			t.Fatal(err)
		}
	}
}

// runPowerCutChild verifies the snapshots that earlier runs have closed, and writes the next one up
// to the given stage.
func runPowerCutChild(t *testing.T, path, fullPath string, index uint64, stage string) {
	dir, err := datadir.Open(path, datadir.Options{Create: true, Name: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	snaps := openTestStore(t, path)
	snaps.env = localSnapshotDeps{dir, t.Context(), discardLogger}
	store := &spill.Store{Spool: dir.Spool, Log: discardLogger}
	spills := func() *fsm.Spill { return &fsm.Spill{Keep: store.Keep, Join: spill.Join} }
	f, err := os.Open(fullPath)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	m, err := ReadSnapshot(f, spills())
	if err != nil {
		t.Fatal(err)
	}
	want := m.Hash()
	list, err := snaps.List()
	closed := []uint64{0, 0, 1, 1, 3, 3, 3, 6}[index]
	if err != nil || (closed > 0 && (len(list) == 0 || list[0].Index != closed)) || len(unfinishedSnapshots(t, path)) > 0 {
		t.Fatalf("there are %v, %v, %v, the newest one must be %d", list, unfinishedSnapshots(t, path), err, closed)
	}
	for _, meta := range list {
		_, r, err := snaps.Open(meta.ID)
		if err != nil {
			t.Fatal(err)
		}
		if m, err = ReadState(r, spills()); err != nil || m.Hash() != want {
			t.Fatalf("snapshot %d: %v", meta.Index, err)
		}
		_ = r.Close()
		if _, err := m.Snapshot().WriteTo(io.Discard); err != nil {
			t.Fatalf("snapshot %d: %v", meta.Index, err)
		}
	}
	sink := createSnapshot(t, snaps, index)
	if stage != "begun" && stage != "checked" {
		l := &LocalWriter{Store: &spill.Store{Spool: dir.Spool, Log: discardLogger}, Log: discardLogger}
		l.MinBytes = 1
		if !l.ShouldWriteLocal(m.Snapshot()) {
			t.Fatal("the snapshot would name no file")
		}
		if err := l.write(m.Snapshot(), sink.(*snapshotSink)); err != nil {
			t.Fatal(err)
		}
	}
	switch stage {
	case "closed":
		err = sink.Close()
	case "cancelled":
		err = sink.Cancel()
	}
	if err != nil {
		t.Fatal(err)
	}
}
