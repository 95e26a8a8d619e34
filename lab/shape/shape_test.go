package shape

import (
	"reflect"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
)

func TestShapesSetTheirFields(t *testing.T) {
	const tasks = 2000
	traceparent := regexp.MustCompile(`^00-[0-9a-f]{32}-[0-9a-f]{16}-00$`)
	type distinct struct{ kinds, orders, traces, keys, delayed int }
	for s, want := range map[Shape]distinct{
		Kinds:    {kinds: 5},
		Ordinary: {kinds: 5, orders: tasks, traces: tasks},
		Keyed:    {kinds: 5, orders: tasks, traces: tasks, keys: tasks},
		Delayed:  {kinds: 5, orders: tasks, traces: tasks, delayed: tasks},
	} {
		var got distinct
		seen := map[string]bool{"": true}
		count := func(n *int, value string) {
			if !seen[value] {
				seen[value] = true
				*n++
			}
		}
		var task client.Task
		for n := range uint64(tasks) {
			s.Apply(&task, n)
			count(&got.kinds, task.Kind)
			count(&got.orders, task.Labels[OrderLabel])
			count(&got.traces, task.Traceparent)
			count(&got.keys, task.RequestID)
			if task.Delay >= time.Hour && task.Delay <= 30*24*time.Hour {
				got.delayed++
			}
			if !s.HasLabels() {
				continue
			}
			tenant, err := strconv.Atoi(task.Labels[TenantLabel])
			if err != nil || tenant >= Tenants || len(task.Labels) != 2 || !traceparent.MatchString(task.Traceparent) {
				t.Fatalf("%s: labels %v, traceparent %q", s, task.Labels, task.Traceparent)
			}
		}
		if got != want {
			t.Errorf("%s: distinct values %+v, want %+v", s, got, want)
		}
	}
}

func TestBareTasksHaveNoOtherField(t *testing.T) {
	for _, s := range []Shape{"", Bare} {
		var task client.Task
		s.Apply(&task, 1)
		if !reflect.ValueOf(task).IsZero() {
			t.Errorf("shape %q: %+v", s, task)
		}
	}
}
