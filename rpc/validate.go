package rpc

import (
	"fmt"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/internal/security/redact"
	"github.com/taskraft/taskraft/rpc/reason"
)

const (
	year               = 365 * 24 * time.Hour
	maxIDBytes         = 128 // a worker id, a boot id or a name
	maxLabels          = 16
	maxLabelKeyBytes   = 64
	maxLabelValueBytes = 256
	maxAddressBytes    = 255
)

const (
	maxListedViolations = 10 // violations listed in one error; the rest are only counted
	// maxViolationBytes limits the length of the description of one violation.
	maxViolationBytes = 768
	maxErrorBytes     = 8 << 10
)

// violations collects the validation errors and warnings of one request. Its methods add a
// violation and continue, so their results are meaningful only if err returns nil.
type violations struct {
	listed     []*errdetails.BadRequest_FieldViolation // at most maxListedViolations
	numOmitted int

	// warnings describe input that is valid but probably unintended. They are distinct, and at most
	// maxListedViolations.
	warnings []string

	// levelCache records whether the cluster has reached each feature level. An element is nil
	// until that level has been checked.
	levelCache [feature.Newest + 1]*bool
	inFollowUp bool // the spec that is being parsed is submitted when another task finishes
}

func (v *violations) add(field, format string, args ...any) {
	if len(v.listed) == maxListedViolations {
		v.numOmitted++
		return
	}
	v.listed = append(v.listed, &errdetails.BadRequest_FieldViolation{
		Field: field, Description: fsm.Clip(fmt.Sprintf(format, args...), maxViolationBytes),
	})
}

// warn adds a warning for the response of a request that succeeds.
func (v *violations) warn(text string) {
	if len(v.warnings) < maxListedViolations && !slices.Contains(v.warnings, text) {
		v.warnings = append(v.warnings, text)
	}
}

// err returns one INVALID_ARGUMENT status for all violations, or nil if there are none. It lists as
// many violations as fit into the headers that clients and proxies accept.
func (v *violations) err() error {
	for n := len(v.listed); n > 0; n-- {
		meta := map[string]string{"field": v.listed[0].GetField()}
		if rest := len(v.listed) - n + v.numOmitted; rest > 0 {
			meta["more"] = strconv.Itoa(rest)
		}
		err := statusError(codes.InvalidArgument, reason.InvalidField, v.message(n), meta, &errdetails.BadRequest{FieldViolations: v.listed[:n]})
		if n == 1 || statusHeaderBytes(err) <= maxErrorBytes {
			return err
		}
	}
	return nil
}

// message formats the first n violations, followed by the number of the rest.
func (v *violations) message(n int) string {
	msgs := make([]string, n, n+1)
	for i, f := range v.listed[:n] {
		msgs[i] = f.GetField() + ": " + f.GetDescription()
	}
	if rest := len(v.listed) - n + v.numOmitted; rest > 0 {
		msgs = append(msgs, fmt.Sprintf("and %d more", rest))
	}
	return strings.Join(msgs, "; ")
}

func (v *violations) checkQueueName(field, name string) {
	if !queueNameRule.matches(name) {
		v.add(field, "got %s, want %s", quoted(name), queueNameRule.pattern)
	}
}

func (v *violations) checkScheduleName(field, name string) {
	if !scheduleNameRule.matches(name) {
		v.add(field, "got %s, want %s", quoted(name), scheduleNameRule.pattern)
	}
}

func (v *violations) checkMemberName(field, name string) {
	if !memberNameRule.matches(name) {
		v.add(field, "got %s, want %s", quoted(name), memberNameRule.pattern)
	}
}

func (v *violations) checkHostPort(field, addr string) {
	host, port, err := net.SplitHostPort(addr)
	if n, portErr := strconv.ParseUint(port, 10, 16); err != nil || portErr != nil || n == 0 || host == "" || len(addr) > maxAddressBytes {
		v.add(field, "got %s, want host:port", quoted(addr))
	}
}

func (v *violations) checkWorkerAndBoot(id, boot string) {
	v.checkWorkerID("worker_id", id)
	v.checkWorkerID("boot_id", boot)
}

func (v *violations) checkWorkerID(field, id string) {
	if !workerIDRule.matches(id) {
		v.add(field, "got %s, want %s", quoted(id), workerIDRule.pattern)
	}
}

// parseDelay validates the delay before a task's start, and returns it in nanoseconds. A negative
// delay means now, like a start time in the past.
func (v *violations) parseDelay(field string, d *durationpb.Duration) int64 {
	if d.IsValid() && d.AsDuration() < 0 {
		return 0
	}
	delay := v.duration(field, d, tasklimit.MinDelay, tasklimit.MaxDelay)
	if delay > int64(maxUsualDelay) {
		v.warn("a task has a delay of more than a year: check that it is not in milliseconds or a Unix time, or use run_at")
	}
	return delay
}

// duration validates that an optional duration is between lo and hi, and returns it in nanoseconds.
// It returns 0 if the duration is unset or invalid.
func (v *violations) duration(field string, d *durationpb.Duration, lo, hi time.Duration) int64 {
	if d == nil {
		return 0
	}
	if err := d.CheckValid(); err != nil {
		v.add(field, "not a valid duration: want %v to %v", lo, hi)
		return 0
	}
	got := d.AsDuration()
	switch {
	case got == math.MaxInt64: // AsDuration saturates
		v.add(field, "got %ds, want %v to %v", d.GetSeconds(), lo, hi)
		return 0
	case got < lo || got > hi:
		v.add(field, "got %v, want %v to %v", got, lo, hi)
		return 0
	}
	return int64(got)
}

// quoted quotes a caller's string for an error message. It escapes the string and truncates it to
// 80 bytes.
func quoted(s string) string {
	const maxBytes = 80
	s = redact.URL(s)
	if len(s) > maxBytes {
		s = fsm.Clip(s, maxBytes) + "…"
	}
	return fmt.Sprintf("%+q", s)
}

// maxUsualDelay is the longest delay that causes no warning: a leap year, plus a day for daylight
// saving time. A longer delay is often in the wrong unit.
const maxUsualDelay = 367 * 24 * time.Hour
