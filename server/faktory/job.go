package faktory

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Defaults for settings that neither a job nor its queue specifies. With this backoff, 25 retries
// take three weeks.
const (
	defaultQueue          = "default"
	defaultRetries        = 25
	defaultReserveTimeout = 30 * time.Minute
	defaultPriority       = 5
	backoffBase           = 15 * time.Second
	backoffMax            = 40 * time.Hour
)

const (
	jidLabel     = "jid"
	minJIDBytes  = 8
	jidKeyPrefix = "faktory-"
	// contentKeyPrefix starts the unique key of a job that is deduplicated by its content, because
	// it sets unique_for. The unique key of any other job is jidKeyPrefix followed by the job id.
	contentKeyPrefix  = "faktory:"
	minReserveSeconds = 60
	maxRetries        = 99
	maxReserveSeconds = 30 * 24 * 60 * 60
	// maxTaskDelay is how far ahead a task can be scheduled. If a job is due later than that, its
	// task becomes ready too early, and is postponed again when it is fetched.
	maxTaskDelay  = 364 * 24 * time.Hour
	activeJobType = "ActiveJob::QueueAdapters::FaktoryAdapter::JobWrapper"
	mimeJSON      = "application/json"
)

// job has the fields of a Faktory job that this package reads. The task's payload stores the
// complete job.
type job struct {
	JID        string          `json:"jid"`
	Type       string          `json:"jobtype"`
	Args       json.RawMessage `json:"args"`
	Queue      string          `json:"queue"`
	Priority   json.RawMessage `json:"priority"` // Faktory itself ignores this field
	ReserveFor int64           `json:"reserve_for"`
	At         string          `json:"at"`
	Retry      *int64          `json:"retry"`
	Custom     customFields    `json:"custom"`
}

// customFields has the custom fields of a job that this package reads. The application owns these
// fields, so a value of an unexpected type is ignored.
type customFields struct {
	ExpiresAt json.RawMessage `json:"expires_at"`
	UniqueFor json.RawMessage `json:"unique_for"`
	// UniqueUntil is "start" if the job is unique only until it starts. With any other value, the
	// job is unique until it succeeds.
	UniqueUntil json.RawMessage `json:"unique_until"`
	Wrapped     json.RawMessage `json:"wrapped"` // the class of an ActiveJob
}

// parseJob decodes and validates a job of at most maxBytes. Even with an error it returns a job,
// whose JID is set if it could be decoded.
func parseJob(b []byte, maxBytes int) (*job, error) {
	j := new(job)
	if len(b) > maxBytes {
		var id struct {
			JID string `json:"jid"`
		}
		// Decode only the job id. Ignore a decoding error, because the error to report is the size.
		_ = json.Unmarshal(b, &id)
		j.JID = id.JID
		return j, clientError(fmt.Sprintf("the job has %d bytes, want at most %d: see the masters' --max-payload", len(b), maxBytes))
	}
	if err := json.Unmarshal(b, j); err != nil {
		return j, clientError("not a job: " + err.Error())
	}
	j.Queue = cmp.Or(j.Queue, defaultQueue)
	switch {
	case len(j.JID) < minJIDBytes:
		return j, clientError(fmt.Sprintf("jid: want %d bytes or more, got %d", minJIDBytes, len(j.JID)))
	case j.Type == "":
		return j, clientError("jobtype: missing")
	case !isJSONList(j.Args):
		return j, clientError("args: missing, want a list")
	case !validFaktoryQueue.MatchString(j.Queue):
		return j, clientError("queue: want only letters, digits and ._-")
	}
	return j, nil
}

// kind returns the task kind for a job, which is the name that users search for. All ActiveJob jobs
// have the same job type, so their kind is the wrapped class. All mails have the same class, so
// their kind is "Mailer#method".
func (j *job) kind() string {
	class := jsonString(j.Custom.Wrapped)
	if class == "" || j.Type != activeJobType {
		return sanitizeText(j.Type, maxKindBytes)
	}
	if class == "ActionMailer::MailDeliveryJob" || class == "ActionMailer::DeliveryJob" {
		type mail struct {
			Arguments json.RawMessage `json:"arguments"`
		}
		if first, _, _ := decodeListPrefix[mail](j.Args, 1); len(first) == 1 {
			if names, _, _ := decodeListPrefix[string](first[0].Arguments, 2); len(names) == 2 {
				class = names[0] + "#" + names[1]
			}
		}
	}
	return sanitizeText(class, maxKindBytes)
}

// toTaskSpec converts a job to a task. payload is the job as it was pushed. settings are the
// settings of its queue, and may be nil.
func (j *job) toTaskSpec(payload []byte, settings *fsmpb.QueueSettings, now time.Time) (*taskraftv1.TaskSpec, error) {
	t := &taskraftv1.TaskSpec{
		Queue: queueName(j.Queue), Kind: j.kind(), Payload: payload, ContentType: mimeJSON,
		UniqueKey: jidKeyPrefix + jidKey(j.JID), Labels: map[string]string{jidLabel: jidKey(j.JID)},
	}
	if j.isUnique() {
		t.UniqueKey = j.contentKey()
		if jsonString(j.Custom.UniqueUntil) == "start" {
			t.UniqueUntil = taskraftv1.UniqueUntil_UNIQUE_UNTIL_START
		}
	}
	if p, err := strconv.Atoi(string(j.Priority)); err == nil && p > 0 {
		t.Priority = new(int32(min(p, 9) - defaultPriority))
	}
	switch {
	case j.ReserveFor != 0:
		t.Timeout = &durationpb.Duration{Seconds: min(max(j.ReserveFor, minReserveSeconds), maxReserveSeconds)}
	case settings.GetTimeout() == 0:
		t.Timeout = durationpb.New(defaultReserveTimeout)
	}
	switch {
	case j.Retry != nil:
		t.MaxAttempts = new(int32(min(max(*j.Retry, 0), maxRetries) + 1))
	case settings.GetMaxAttempts() == 0:
		t.MaxAttempts = new(int32(defaultRetries + 1))
	}
	if settings.GetBackoffBase() == 0 && settings.GetBackoffMax() == 0 {
		t.Backoff = &taskraftv1.Backoff{Base: durationpb.New(backoffBase), Max: durationpb.New(backoffMax)}
	}
	at, err := parseTime("at", j.At)
	if err != nil {
		return nil, err
	}
	if at.Sub(now) > maxTaskDelay {
		at = now.Add(maxTaskDelay)
	}
	if at.After(now) {
		t.Start = &taskraftv1.TaskSpec_RunAt{RunAt: timestamppb.New(at)}
	}
	if expires, err := parseTime("", jsonString(j.Custom.ExpiresAt)); err == nil && !expires.IsZero() && expires.Sub(now) < maxTaskDelay {
		t.ExpiresIn = durationpb.New(max(expires.Sub(now), time.Millisecond))
		// Faktory accepts a job that expires before it is due, but the masters reject such a start. A
		// label that no worker has keeps the task from starting instead.
		if !expires.After(now) || !expires.After(at) {
			t.Start, t.Require = nil, map[string]string{"faktory": "expired"}
		}
	}
	return t, nil
}

// isUnique reports whether the job sets unique_for, which forbids an equal job until this one
// finishes, or until it starts if unique_until is "start". Some libraries encode the number of
// seconds as a string.
func (j *job) isUnique() bool {
	seconds, err := strconv.ParseFloat(strings.Trim(string(j.Custom.UniqueFor), `"`), 64)
	return err == nil && seconds > 0
}

// contentKey returns the unique key that equal jobs share. Jobs are equal if they have the same
// queue, type and arguments.
func (j *job) contentKey() string {
	b, err := json.Marshal([]any{j.Queue, j.Type, j.Args})
	if err != nil {
		panic(err) // decoded JSON can always be encoded
	}
	sum := sha256.Sum256(b)
	return contentKeyPrefix + hex.EncodeToString(sum[:])
}

// parseTime parses an RFC 3339 time, and returns the zero time for "". field names the value in the
// error.
func parseTime(field, s string) (time.Time, error) {
	if s == "" {
		return time.Time{}, nil
	}
	t, err := time.Parse(time.RFC3339Nano, strings.TrimSpace(s))
	if err != nil {
		return t, clientError(field + ": want a time as 2026-01-31T08:00:00Z")
	}
	return t, nil
}
