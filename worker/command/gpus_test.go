package command

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/worker"
)

func TestGPUVariables(t *testing.T) {
	for _, c := range []struct {
		gpus         []int
		worker, want string
	}{
		{nil, "CUDA_VISIBLE_DEVICES=0,1", ""},
		{[]int{1, 2}, "PATH=/bin", "TASKRAFT_GPUS=1,2 CUDA_VISIBLE_DEVICES=1,2"},
		{[]int{0, 2}, "CUDA_VISIBLE_DEVICES=4, 5,GPU-8f", "TASKRAFT_GPUS=0,2 CUDA_VISIBLE_DEVICES=4,GPU-8f"},
		{[]int{0, 1}, "CUDA_VISIBLE_DEVICES=3,3,4,4", "TASKRAFT_GPUS=0,1 CUDA_VISIBLE_DEVICES=3"},
		{[]int{1}, "CUDA_VISIBLE_DEVICES=7", "TASKRAFT_GPUS=1 CUDA_VISIBLE_DEVICES=7"},
		{[]int{0}, "CUDA_VISIBLE_DEVICES=", "TASKRAFT_GPUS=0 CUDA_VISIBLE_DEVICES="},
	} {
		var devices []string
		if list, set := strings.CutPrefix(c.worker, visibleDevicesVar+"="); set {
			t.Setenv(visibleDevicesVar, list)
			devices = listedDevices()
		}
		if got := strings.Join(gpuVariables(c.gpus, devices, nil), " "); got != c.want {
			t.Errorf("GPUs %v with %s: got %q, want %q", c.gpus, c.worker, got, c.want)
		}
	}
}

func TestSharedDevicesAreReported(t *testing.T) {
	for _, c := range []struct {
		gpus                int
		devices, pass, want string
	}{
		{2, "5", "CUDA_VISIBLE_DEVICES", "gpu=2, but CUDA_VISIBLE_DEVICES lists only 1"},
		{1, "", "CUDA_*", "lists only 0"},
		{3, "3,4,3", "CUDA_*", "device 3 more than once"},
		{65, strings.Repeat("0,", 65), "CUDA_*", "at most 64"},
		{2, "4,5", "", ""},
		{2, "4,5,4", "CUDA_*", ""},
		{0, "5", "", ""},
	} {
		t.Setenv("CUDA_VISIBLE_DEVICES", c.devices)
		var log strings.Builder
		_, err := newRunner(Config{Allow: []string{"env"}, PassEnv: strings.Fields(c.pass), GPUs: c.gpus, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		if got := log.String(); err != nil || !strings.Contains(got, c.want) || strings.Contains(got, "same GPU") != (c.want != "") {
			t.Errorf("%+v: got %v and the log %q", c, err, got)
		}
	}
}

func TestSharingIsReportedOnceWithoutTheCount(t *testing.T) {
	t.Setenv("CUDA_VISIBLE_DEVICES", "5")
	var log strings.Builder
	r, err := newRunner(Config{Allow: []string{"env"}, PassEnv: []string{"CUDA_*"}, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	for gpu, want := range []int{0, 1, 1} {
		r.environ(t.Context(), &payload{}, &worker.Task{GPUs: []int{gpu}}, workspace{})
		if got := strings.Count(log.String(), "same GPU"); got != want {
			t.Errorf("after a task on GPU %d: %d warnings, want %d", gpu, got, want)
		}
	}
}
