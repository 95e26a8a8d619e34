package task_test

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/tasktest"
)

// These tests set every field of the client's option structs to typical values of its type. Each
// call must either have the expected effect on a real master, or fail with an error that names the
// field. A new field is tested without a change to this file, unless it has a new type or a
// different name in the API.

const (
	day         = 24 * time.Hour
	traceparent = "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01"
	tracestate  = "vendor=1"
)

var typicalStrings = []string{
	"mail", "0b6f3c0e-6c1f-4f0b-9a53-2f4f4d9f0a11", "01ARZ3NDEKTSV4RRFFQ69G5FAV", "cus_NffrFeUfNV2Hib", "ada+news@example.org", "Grüße 日本",
	"two words", "line\nbreak", "latin-1 \xfc", strings.Repeat("long", 100), "Europe/Berlin", "Local", "UTC", "*/5 * * * *",
	traceparent, tracestate,
}

// typicalValues returns values that applications typically pass for a type, or nil if the type is
// unknown.
func typicalValues(typ reflect.Type) (values []reflect.Value) {
	add := func(all ...any) {
		for _, v := range all {
			values = append(values, reflect.ValueOf(v).Convert(typ))
		}
	}
	now := time.Now()
	switch {
	case typ == reflect.TypeFor[time.Duration]():
		add(30, -time.Hour, 1500*time.Millisecond, time.Minute, 366*day, math.MaxInt64, math.MinInt64)
	case typ == reflect.TypeFor[time.Time]():
		add(now.Add(time.Hour), now.Add(time.Hour).In(time.FixedZone("", 5*3600+1800)), now.AddDate(1, 0, 1), now.AddDate(30, 0, 0),
			now.Add(-day), time.Unix(0, 0), time.Unix(now.UnixMilli(), 0), time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC))
	case typ == reflect.TypeFor[[]byte]():
		add([]byte("{}"), []byte{0, 0xff})
	case typ.Kind() == reflect.String:
		for _, text := range typicalStrings {
			add(text)
		}
	case typ.Kind() == reflect.Bool:
		add(true)
	case typ.Kind() == reflect.Int, typ.Kind() == reflect.Int32:
		add(-1, 1, 2, 25, 1000, math.MaxInt32)
	case typ.Kind() == reflect.Uint32, typ.Kind() == reflect.Uint64:
		add(2, 1000, uint32(math.MaxUint32))
	case typ.Kind() == reflect.Pointer:
		for _, v := range typicalValues(typ.Elem()) {
			values = append(values, reflect.New(typ.Elem()))
			values[len(values)-1].Elem().Set(v)
		}
	case typ.Kind() == reflect.Map:
		elements := typicalValues(typ.Elem())
		for _, key := range typicalValues(typ.Key()) {
			values = append(values, newMap(typ, key, elements[1]))
		}
		for _, element := range elements {
			values = append(values, newMap(typ, reflect.ValueOf("tenant"), element))
		}
	}
	return values
}

func newMap(typ reflect.Type, key, element reflect.Value) reflect.Value {
	m := reflect.MakeMap(typ)
	m.SetMapIndex(key, element)
	return m
}

// optionsTest describes the test of an option struct T.
type optionsTest[T any] struct {
	// base returns valid options, to which the test adds one field.
	base func(field string) T
	// call makes the call, and returns the message in which the master reports the options.
	call func(T) (proto.Message, error)
	// apiPaths maps a field to its name in the API, if that is not the field's name in snake case.
	apiPaths map[string]string
	// effectChecks has checks for the fields that the master does not report exactly as they were
	// set.
	effectChecks map[string]func(given T, shown proto.Message) bool
	// skipped lists the fields that are not simple values, or that the master does not report. They
	// have their own tests.
	skipped []string
}

func (o optionsTest[T]) run(t *testing.T) {
	for field := range reflect.TypeFor[T]().Fields() {
		if slices.Contains(o.skipped, field.Name) {
			continue
		}
		t.Run(field.Name, func(t *testing.T) {
			path, renamed := o.apiPaths[field.Name]
			if !renamed {
				path = snakeCase(field.Name)
			}
			accepted := 0
			for _, value := range typicalValues(field.Type) {
				given := o.base(field.Name)
				reflect.ValueOf(&given).Elem().FieldByIndex(field.Index).Set(value)
				want := fmt.Sprint(reflect.Indirect(value).Interface())
				shown, err := o.call(given)
				if err != nil {
					if !errorNamesField(err, path) {
						t.Errorf("the error for %.60q does not name %s: %v", want, path, err)
					}
					continue
				}
				accepted++
				if hasEffect := o.effectChecks[field.Name]; hasEffect != nil {
					if !hasEffect(given, shown) {
						t.Errorf("%.60q has not had its effect: %v", want, shown)
					}
				} else if got := formatFieldAt(shown.ProtoReflect(), path); got != want {
					t.Errorf("%s is %.60q, want %.60q", path, got, want)
				}
			}
			if accepted == 0 {
				t.Errorf("no value was accepted: does typicalValues know the type %s?", field.Type)
			}
		})
	}
}

func snakeCase(name string) string {
	return strings.ToLower(regexp.MustCompile(`([a-z])([A-Z])`).ReplaceAllString(name, "${1}_$2"))
}

func errorNamesField(err error, path string) bool {
	rejection, ok := errors.AsType[*client.Error](err)
	name, _, _ := strings.Cut(path, ".")
	return ok && slices.ContainsFunc(rejection.Fields, func(f client.Field) bool { return strings.Contains(f.Name, name) })
}

// formatFieldAt formats the field at a path such as backoff.base in the same way as fmt formats the
// Go value.
func formatFieldAt(m protoreflect.Message, path string) string {
	name, rest, nested := strings.Cut(path, ".")
	field := m.Descriptor().Fields().ByName(protoreflect.Name(name))
	switch {
	case field == nil:
		return "no such field"
	case nested:
		return formatFieldAt(m.Get(field).Message(), rest)
	case field.IsMap():
		entries := make(map[string]any)
		for key, value := range m.Get(field).Map().Range {
			entries[key.String()] = value.Interface()
		}
		return fmt.Sprint(entries)
	case field.Message() != nil:
		return m.Get(field).Message().Interface().(*durationpb.Duration).AsDuration().String()
	}
	return fmt.Sprint(m.Get(field).Interface())
}

// startsAt reports whether a task that has just been submitted or changed is due at want, or is
// READY if want is in the past.
func startsAt(shown proto.Message, want time.Time) bool {
	task := shown.(*taskraftv1.Task)
	if time.Until(want) < -time.Minute {
		return task.GetState() == taskraftv1.TaskState_READY
	}
	return task.GetEligibleTime().AsTime().Sub(want).Abs() < time.Minute
}

// recordOrSpec returns the message that reports a task's options: the whole record if wantsTimes is
// set, because only that has the start and expiry times, and otherwise the spec.
func recordOrSpec(record *taskraftv1.Task, wantsTimes bool) proto.Message {
	if wantsTimes {
		return record
	}
	return record.GetSpec()
}

// uniqueNames returns a function that returns a different name on each call.
func uniqueNames() func() string {
	n := 0
	return func() string {
		n++
		return fmt.Sprint("name-", n)
	}
}

func TestTypicalValuesOfTask(t *testing.T) {
	c, name := tasktest.Start(t).Client(), uniqueNames()
	optionsTest[client.Task]{
		base: func(field string) client.Task {
			switch field {
			case "UniqueUntilStart", "UniqueUntilResolved", "UniqueUntilTerminal":
				return client.Task{UniqueKey: name()}
			case "Tracestate":
				return client.Task{Traceparent: traceparent}
			}
			return client.Task{}
		},
		call: func(task client.Task) (proto.Message, error) {
			receipt, err := c.Submit(t.Context(), task)
			if err != nil {
				return nil, err
			}
			record, err := c.Get(t.Context(), receipt.ID)
			return recordOrSpec(record, task.Delay != 0 || task.ExpiresIn != 0 || !task.RunAt.IsZero()), err
		},
		apiPaths: map[string]string{"BackoffBase": "backoff.base", "BackoffMax": "backoff.max"},
		effectChecks: map[string]func(client.Task, proto.Message) bool{
			"Delay": func(task client.Task, shown proto.Message) bool { return startsAt(shown, time.Now().Add(task.Delay)) },
			"RunAt": func(task client.Task, shown proto.Message) bool { return startsAt(shown, task.RunAt) },
			"ExpiresIn": func(task client.Task, shown proto.Message) bool {
				record := shown.(*taskraftv1.Task)
				return record.GetExpireTime().AsTime().Sub(record.GetSubmitTime().AsTime()) == task.ExpiresIn
			},
			// An invalid trace is dropped, so that tracing never loses a task.
			"Traceparent": func(task client.Task, shown proto.Message) bool {
				return (shown.(*taskraftv1.TaskSpec).GetTraceparent() != "") == (task.Traceparent == traceparent)
			},
			"Tracestate": func(task client.Task, shown proto.Message) bool {
				return task.Tracestate != tracestate || shown.(*taskraftv1.TaskSpec).GetTracestate() == tracestate
			},
			"UniqueUntilStart": func(_ client.Task, shown proto.Message) bool {
				return shown.(*taskraftv1.TaskSpec).GetUniqueUntil() == taskraftv1.UniqueUntil_UNIQUE_UNTIL_START
			},
			"UniqueUntilTerminal": func(_ client.Task, shown proto.Message) bool {
				return shown.(*taskraftv1.TaskSpec).GetUniqueUntil() <= taskraftv1.UniqueUntil_UNIQUE_UNTIL_TERMINAL
			},
			"UniqueUntilResolved": func(_ client.Task, shown proto.Message) bool {
				return shown.(*taskraftv1.TaskSpec).GetUniqueUntil() == taskraftv1.UniqueUntil_UNIQUE_UNTIL_RESOLVED
			},
		},
		skipped: []string{
			"SubmittedBy",
			"After", "AfterItems", "AfterRun", "AfterReceipts", "OnSuccess", "OnDead", "FollowUp", "Broadcast", "PayloadBlob", "Attachments",
			"OnExisting", "AtLatest",
		},
	}.run(t)
}

func TestTypicalValuesOfChanges(t *testing.T) {
	c := tasktest.Start(t).Client()
	optionsTest[client.Changes]{
		base: func(string) client.Changes { return client.Changes{} },
		call: func(changes client.Changes) (proto.Message, error) {
			receipt, err := c.Submit(t.Context(), client.Task{Delay: 7 * day})
			if err != nil {
				return nil, err
			}
			var record *taskraftv1.Task
			if !changes.KeepStart {
				record, err = c.Update(t.Context(), receipt.ID, changes)
			} else if _, _, err = c.Cancel(t.Context(), receipt.ID, ""); err == nil {
				record, err = c.RetryWith(t.Context(), receipt.ID, client.RetryOptions{Changes: changes})
			}
			return recordOrSpec(record, changes.RunNow || changes.KeepStart || changes.Delay != 0 || !changes.RunAt.IsZero()), err
		},
		effectChecks: map[string]func(client.Changes, proto.Message) bool{
			"RunNow":    func(_ client.Changes, shown proto.Message) bool { return startsAt(shown, time.Time{}) },
			"KeepStart": func(_ client.Changes, shown proto.Message) bool { return startsAt(shown, time.Now().Add(7*day)) },
			"Delay":     func(c client.Changes, shown proto.Message) bool { return startsAt(shown, time.Now().Add(c.Delay)) },
			"RunAt":     func(c client.Changes, shown proto.Message) bool { return startsAt(shown, c.RunAt) },
		},
	}.run(t)
}

func TestTypicalValuesOfSchedule(t *testing.T) {
	c, name := tasktest.Start(t).Client(), uniqueNames()
	optionsTest[client.Schedule]{
		base: func(string) client.Schedule {
			return client.Schedule{Name: name(), Cron: "@yearly", Misfire: taskraftv1.MisfirePolicy_MISFIRE_ALL}
		},
		call: func(s client.Schedule) (proto.Message, error) {
			receipt, err := c.CreateSchedule(t.Context(), s)
			if s.Paused || s.App != "" || !strings.HasPrefix(s.Name, "name-") {
				return receipt.Schedule, err
			}
			return receipt.Schedule.GetSpec(), err
		},
		apiPaths: map[string]string{"Start": "start_time", "End": "end_time"},
		effectChecks: map[string]func(client.Schedule, proto.Message) bool{
			"Start": func(s client.Schedule, shown proto.Message) bool {
				return shown.(*taskraftv1.ScheduleSpec).GetStartTime().AsTime().Equal(s.Start)
			},
			"End": func(s client.Schedule, shown proto.Message) bool {
				return shown.(*taskraftv1.ScheduleSpec).GetEndTime().AsTime().Equal(s.End)
			},
			"Replace": func(s client.Schedule, _ proto.Message) bool {
				s.Cron = "@monthly"
				receipt, err := c.CreateSchedule(t.Context(), s)
				return err == nil && receipt.Schedule.GetSpec().GetCron() == s.Cron
			},
			"Misfire": func(s client.Schedule, shown proto.Message) bool {
				return shown.(*taskraftv1.ScheduleSpec).GetMisfire() == s.Misfire
			},
			"Overlap": func(s client.Schedule, shown proto.Message) bool {
				return shown.(*taskraftv1.ScheduleSpec).GetOverlap() == s.Overlap
			},
		},
		skipped: []string{"Task", "KeepOwner"},
	}.run(t)
}

func TestTypicalValuesOfBatch(t *testing.T) {
	c := tasktest.Start(t).Client()
	optionsTest[client.Batch]{
		base: func(string) client.Batch { return client.Batch{Tasks: make([]client.Task, 1)} },
		call: func(b client.Batch) (proto.Message, error) {
			receipt, err := c.SubmitBatch(t.Context(), b)
			if err != nil {
				return nil, err
			}
			return c.Batch(t.Context(), receipt.ID)
		},
		effectChecks: map[string]func(client.Batch, proto.Message) bool{
			"RequestID": func(b client.Batch, _ proto.Message) bool {
				receipt, err := c.SubmitBatch(t.Context(), b)
				return err == nil && receipt.Existing
			},
		},
		skipped: []string{"Tasks", "FollowUp", "OnSuccess", "KeepResults"},
	}.run(t)
}

func TestTypicalValuesOfBroadcast(t *testing.T) {
	c := tasktest.Start(t).Client()
	optionsTest[client.Broadcast]{
		base: func(string) client.Broadcast { return client.Broadcast{} },
		call: func(b client.Broadcast) (proto.Message, error) {
			receipt, err := c.Submit(t.Context(), client.Task{Delay: day, Broadcast: &b})
			if err != nil {
				return nil, err
			}
			record, err := c.Get(t.Context(), receipt.ID)
			return record.GetSpec().GetBroadcast(), err
		},
	}.run(t)
}

func TestTypicalValuesOfQueueSettings(t *testing.T) {
	c, name := tasktest.Start(t).Client(), uniqueNames()
	optionsTest[client.QueueSettings]{
		base: func(string) client.QueueSettings { return client.QueueSettings{} },
		call: func(s client.QueueSettings) (proto.Message, error) {
			queue, err := c.UpdateQueue(t.Context(), name(), s)
			return queue.GetSettings(), err
		},
		apiPaths: map[string]string{"BackoffBase": "backoff.base", "BackoffMax": "backoff.max"},
		skipped:  []string{"Rate", "RatePerKey", "Unset", "NoShare", "NoSelfFence"},
	}.run(t)
}
