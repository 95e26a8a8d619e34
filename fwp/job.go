package fwp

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

// What a job has that neither it nor its queue says. With this back-off, 25 retries take three weeks.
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
	// contentKeyPrefix begins the unique key of a job of which there may be no other like it.
	contentKeyPrefix  = "faktory:"
	minReserveSeconds = 60 // seconds
	maxRetries        = 99
	maxReserveSeconds = 30 * 24 * 60 * 60
	maxTaskDelay      = 364 * 24 * time.Hour // of a task; a job that is due later waits again when it is fetched
	activeJobType     = "ActiveJob::QueueAdapters::FaktoryAdapter::JobWrapper"
	mimeJSON          = "application/json"
)

// job is what is read of a job; its payload keeps the whole.
type job struct {
	JID        string          `json:"jid"`
	Type       string          `json:"jobtype"`
	Args       json.RawMessage `json:"args"`
	Queue      string          `json:"queue"`
	Priority   json.RawMessage `json:"priority"` // Faktory no longer reads it
	ReserveFor int64           `json:"reserve_for"`
	At         string          `json:"at"`
	Retry      *int64          `json:"retry"`
	Custom     customFields    `json:"custom"`
}

// customFields is what is read of a job's custom fields. They belong to its user, so a value of another
// type than the expected one is ignored.
type customFields struct {
	ExpiresAt   json.RawMessage `json:"expires_at"`
	UniqueFor   json.RawMessage `json:"unique_for"`
	UniqueUntil json.RawMessage `json:"unique_until"` // "start"; anything else: its success
	Wrapped     json.RawMessage `json:"wrapped"`      // the class of an ActiveJob
}

// parseJob reads a job of at most most bytes. Its id is returned even with an error, if there is one.
func parseJob(b []byte, maxBytes int) (*job, error) {
	j := new(job)
	if len(b) > maxBytes {
		var id struct {
			JID string `json:"jid"`
		}
		_ = json.Unmarshal(b, &id) // the size is the error to report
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

// kind returns the name under which people look for the job. All jobs of ActiveJob have one type, and
// all its mails one class.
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

// toTaskSpec returns the task that a job becomes. payload is the job as it was pushed; settings are its queue's, nil if that has none.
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
		if !expires.After(now) { // it must expire before a waiting worker gets it
			t.Start = &taskraftv1.TaskSpec_Delay{Delay: durationpb.New(time.Minute)}
		}
	}
	return t, nil
}

// isUnique reports whether no equal job may live beside it. Some libraries write the seconds as text.
func (j *job) isUnique() bool {
	seconds, err := strconv.ParseFloat(strings.Trim(string(j.Custom.UniqueFor), `"`), 64)
	return err == nil && seconds > 0
}

// contentKey is a key that equal jobs share: those of one type in one queue with the same arguments.
func (j *job) contentKey() string {
	b, err := json.Marshal([]any{j.Queue, j.Type, j.Args})
	if err != nil {
		panic(err) // what was decoded encodes
	}
	sum := sha256.Sum256(b)
	return contentKeyPrefix + hex.EncodeToString(sum[:])
}

// parseTime reads a time; "" is none.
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
