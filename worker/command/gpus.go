package command

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
)

const visibleDevicesVar = "CUDA_VISIBLE_DEVICES"

// maxNumberedGPUs is the most GPUs of one worker that the masters assign by number.
const maxNumberedGPUs = 64

// gpuVariables returns the environment variables that tell a command which GPUs to use. gpus holds
// the numbers that the masters have assigned, and devices is the worker's own CUDA_VISIBLE_DEVICES.
// Normally GPU i is devices[i]. There are two exceptions:
//   - If devices is nil, GPU i is device i.
//   - If devices is too short, the command gets all devices. Such a worker announces more GPUs than
//     it has, so each GPU stands for a fraction of a device.
//
// In both exceptions, a task that sets CUDA_VISIBLE_DEVICES itself keeps its value.
func gpuVariables(gpus []int, devices []string, taskEnv map[string]string) []string {
	if len(gpus) == 0 {
		return nil
	}
	var numbers, selected []string
	for _, n := range gpus {
		numbers = append(numbers, strconv.Itoa(n))
		if n < len(devices) && !slices.Contains(selected, devices[n]) {
			selected = append(selected, devices[n])
		}
	}
	env := []string{"TASKRAFT_GPUS=" + strings.Join(numbers, ",")}
	switch _, named := taskEnv[visibleDevicesVar]; {
	case slices.Max(gpus) < len(devices):
	case named:
		return env
	case devices == nil:
		selected = numbers
	default:
		selected = devices
	}
	return append(env, visibleDevicesVar+"="+strings.Join(selected, ","))
}

// listedDevices returns the entries of the worker's CUDA_VISIBLE_DEVICES, or nil if that is not
// set.
func listedDevices() []string {
	list, set := os.LookupEnv(visibleDevicesVar)
	if !set {
		return nil
	}
	return append([]string{}, strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' })...)
}

// describeDeviceSharing explains why a worker with this many GPUs cannot give each its own device.
// It returns "" if it can.
func describeDeviceSharing(gpus int, devices []string) string {
	switch {
	case gpus <= 0 || (devices == nil && gpus <= maxNumberedGPUs):
		return ""
	case devices != nil && gpus > len(devices):
		return fmt.Sprintf("the worker has gpu=%d, but CUDA_VISIBLE_DEVICES lists only %d: list one device for each GPU, or lower --has gpu", gpus, len(devices))
	case gpus > maxNumberedGPUs:
		return fmt.Sprintf("the worker has gpu=%d, but at most %d GPUs are assigned by number: run several workers", gpus, maxNumberedGPUs)
	}
	for i, device := range devices[:gpus] {
		if slices.Contains(devices[:i], device) {
			return fmt.Sprintf("CUDA_VISIBLE_DEVICES lists device %s more than once: list each device once, unless you mean to share it", device)
		}
	}
	return ""
}

// warnAboutGPUSharing logs a warning, at most once, if tasks can share a device on a worker with
// this many GPUs.
func (r *runner) warnAboutGPUSharing(gpus int) {
	if reason := describeDeviceSharing(gpus, r.devices); reason != "" && !r.warnedAboutGPUSharing.Swap(true) {
		r.log.Warn("concurrent tasks can get the same GPU device", "reason", reason)
	}
}
