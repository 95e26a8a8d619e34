package notify

import "testing"

func tryReceive(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestWakeupsCoalesce(t *testing.T) {
	w := NewWakeup()
	if tryReceive(w) {
		t.Error("a new Wakeup has a notification pending")
	}
	w.Notify()
	w.Notify()
	if !tryReceive(w) {
		t.Error("notifications before the receive were lost")
	}
	if tryReceive(w) {
		t.Error("two notifications woke the receiver twice")
	}
}

func TestValueBroadcastsChanges(t *testing.T) {
	v := NewValue(1)
	_, first := v.Get()
	_, second := v.Get()
	changed := v.Set(1)
	if changed || tryReceive(first) {
		t.Error("an equal value counted as a change")
	}
	changed = v.Set(2)
	if !changed || !tryReceive(first) || !tryReceive(second) {
		t.Error("a change did not reach the caller and both watchers")
	}
	got, next := v.Get()
	if got != 2 {
		t.Errorf("got %d, want 2", got)
	}
	if tryReceive(next) {
		t.Error("a new watcher was woken by an earlier change")
	}
}
