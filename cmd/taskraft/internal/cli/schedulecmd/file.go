package schedulecmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/submitcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/internal/input/records"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// fileSchedule is a schedule that was read from a file.
type fileSchedule struct {
	client.Schedule
	location submitcmd.Location
	warnings []string // warnings about ambiguous values in the file
}

const applyHelp = "taskraft schedule apply"

// scheduleKeys are the keys of a schedule besides those of its task.
var scheduleKeys = []string{"name", "cron", "every", "time_zone", "misfire", "max_misfires", "overlap", "jitter", "start_time", "end_time", "run_at_create", "paused"}

// statusKeys are the keys that the masters add when they show a schedule. They are ignored, so that
// a printed schedule can be applied again.
var statusKeys = []string{
	"version", "next_times", "last_time", "last_task", "last_refusal", "create_time", "update_time", "owner", "owner_removed",
	"fired_total", "misfires_total", "overlaps_total", "refused_total", "last_run", "history", "active_runs", "active_count",
	"app", "revision", "dormant_since",
}

// readSchedules reads all schedules in a file. Its errors name the file and the line.
func readSchedules(in io.Reader, file string) ([]fileSchedule, error) {
	o := submitcmd.RecordOptions("schedules", append(scheduleKeys, "task", "spec")...)
	o.Name, o.Texts = file, append(o.Texts, "name")
	var all []fileSchedule
	for r, err := range records.Read(in, o) {
		location := submitcmd.Location{File: file, Line: r.Line}
		if errors.Is(err, records.ErrEmpty) {
			err = errors.New("the input contains no schedule")
		}
		s := fileSchedule{location: location}
		if err == nil {
			s.Schedule, s.warnings, err = decodeSchedule(r.Data)
			s.warnings = append(s.warnings, r.Doubts...)
		}
		if err != nil {
			return nil, location.UsageError(err, applyHelp)
		}
		all = append(all, s)
	}
	return all, nil
}

// decodeSchedule decodes a schedule from JSON. The task's keys are either nested under "task", or
// at the same level as the schedule's keys.
func decodeSchedule(data []byte) (s client.Schedule, warnings []string, err error) {
	s.Replace, s.KeepOwner = true, true
	var keys map[string]json.RawMessage
	if err := json.Unmarshal(data, &keys); err != nil {
		return s, nil, errors.New("not an object with the keys of a schedule")
	}
	if spec, ok := keys["spec"]; ok { // the form in which the masters show a schedule
		delete(keys, "spec")
		for _, key := range statusKeys {
			delete(keys, key)
		}
		if err := json.Unmarshal(spec, &keys); err != nil {
			return s, nil, errors.New("spec: want an object")
		}
	}
	for _, key := range app.SortedKeys(keys) {
		name := canonicalScheduleKey(key)
		if name == "" {
			continue
		}
		if err := setScheduleKey(&s, name, keys[key]); err != nil {
			return s, nil, fmt.Errorf("%s: %w", key, err)
		}
		delete(keys, key)
	}
	task, nested := keys["task"]
	delete(keys, "task")
	if nested && len(keys) > 0 {
		return s, nil, fmt.Errorf("%s: given together with task, want it inside task", app.SortedKeys(keys)[0])
	}
	if !nested {
		if task, err = json.Marshal(keys); err != nil {
			return s, nil, fmt.Errorf("encode again: %w", err)
		}
	}
	s.Task, warnings, err = taskarg.DecodeTask(task)
	return s, warnings, err
}

var keySeparators = strings.NewReplacer("_", "", "-", "")

// canonicalScheduleKey returns the entry of scheduleKeys that matches key apart from case,
// underscores and dashes, as time_zone matches timeZone. It returns "" if there is none.
func canonicalScheduleKey(key string) string {
	bare := keySeparators.Replace(key)
	if i := slices.IndexFunc(scheduleKeys, func(k string) bool { return strings.EqualFold(keySeparators.Replace(k), bare) }); i >= 0 {
		return scheduleKeys[i]
	}
	return ""
}

func setScheduleKey(s *client.Schedule, key string, raw json.RawMessage) error {
	text := string(raw)
	if raw[0] == '"' {
		if err := json.Unmarshal(raw, &text); err != nil {
			return fmt.Errorf("decode: %w", err)
		}
	} else if raw[0] == '{' || raw[0] == '[' || text == "null" {
		return fmt.Errorf("got %.40s, want text", raw)
	}
	var err error
	switch key {
	case "name":
		s.Name = text
	case "cron", "every":
		if s.Cron != "" {
			return errors.New("given together with cron, want one of them")
		}
		s.Cron = text
		if key == "every" {
			s.Cron = "@every " + text
		}
	case "time_zone":
		s.TimeZone = text
	case "misfire":
		s.Misfire, err = parsePolicy[taskraftv1.MisfirePolicy](text, "MISFIRE_", taskraftv1.MisfirePolicy_value, "last, skip or all")
	case "overlap":
		s.Overlap, err = parsePolicy[taskraftv1.OverlapPolicy](text, "OVERLAP_", taskraftv1.OverlapPolicy_value, "latest, queue, skip, cancel_old or allow")
	case "jitter":
		if s.Jitter, err = quantity.ParseDuration(text); err != nil {
			err = fmt.Errorf("got %q, want a duration such as 5m", text)
		}
	case "max_misfires":
		if s.MaxMisfires, err = strconv.Atoi(text); err != nil {
			err = fmt.Errorf("got %q, want a whole number", text)
		}
	case "start_time":
		s.Start, err = parseTime(text)
	case "end_time":
		s.End, err = parseTime(text)
	case "run_at_create":
		s.RunAtCreate, err = parseBool(text)
	case "paused":
		s.Paused, err = parseBool(text)
	}
	return err
}

func parseTime(text string) (time.Time, error) {
	at, err := quantity.ParseTime(text, time.Local)
	if err != nil {
		return at, fmt.Errorf("got %q: %w", text, err)
	}
	return at, nil
}

func parseBool(text string) (bool, error) {
	if text != "true" && text != "false" {
		return false, fmt.Errorf("got %q, want true or false", text)
	}
	return text == "true", nil
}

// parsePolicy parses an enum value in the spelling of either the command line or the API, as in
// "skip" or "OVERLAP_SKIP".
func parsePolicy[T ~int32](text, prefix string, values map[string]int32, want string) (T, error) {
	word := strings.TrimPrefix(strings.ToUpper(text), prefix)
	if n, ok := values[prefix+word]; ok {
		return T(n), nil
	}
	return 0, fmt.Errorf("got %q, want %s", text, want)
}
