package myapp

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/taskraft/taskraft/task"
)

type Appointment struct{ StartsAt, RemindedFor time.Time }

// calendar is the application of the recipe, with at most one appointment.
var calendar struct {
	sync.Mutex
	appointment *Appointment
	send        func(*Appointment) error
}

func loadAppointment(context.Context, int) (*Appointment, error) {
	calendar.Lock()
	defer calendar.Unlock()
	if calendar.appointment == nil {
		return nil, nil
	}
	return new(*calendar.appointment), nil
}

func sendReminder(_ context.Context, a *Appointment) error { return calendar.send(a) }

func markReminded(_ context.Context, _ int, startsAt time.Time) error {
	calendar.Lock()
	defer calendar.Unlock()
	calendar.appointment.RemindedFor = startsAt
	return nil
}

func TestReminders(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	_, c := start(t, "reminders", task.Handle(Remind, remind))
	now := time.Now()
	var sent []time.Duration
	running, proceed := make(chan struct{}), make(chan struct{})
	calendar.appointment = &Appointment{}
	calendar.send = func(a *Appointment) error {
		switch a.StartsAt.Sub(now) {
		case 6 * time.Hour:
			close(running)
			<-proceed
		case 18 * time.Hour:
			return errors.New("the provider is down")
		}
		sent = append(sent, a.StartsAt.Sub(now)/time.Hour)
		return nil
	}
	move := func(hours time.Duration) time.Time {
		calendar.Lock()
		defer calendar.Unlock()
		calendar.appointment.StartsAt = now.Add(hours * time.Hour)
		return calendar.appointment.StartsAt
	}
	save := func(hours time.Duration) uint64 {
		expect(t, "schedule", ScheduleReminder(ctx, c, 7, move(hours)), nil)
		newest, _, err := c.ListPage(ctx, "queue=reminders", 1, "")
		return must(newest, err)[0].GetId()
	}

	// A waiting reminder moves, and is sent once for each start time.
	first := save(200)
	expect(t, "the moved task", save(100), first)
	expect(t, "its time", must(c.Get(ctx, first)).GetEligibleTime().AsTime(), now.Add(76*time.Hour).UTC())
	awaitState(t, c, save(12), "SUCCEEDED")
	awaitState(t, c, save(12), "SUCCEEDED")
	expect(t, "cancel a sent reminder", CancelReminder(ctx, c, 7), nil)
	second := save(72)
	expect(t, "cancel", CancelReminder(ctx, c, 7), nil)
	awaitState(t, c, second, "CANCELLED")

	// The successor of a running reminder waits for it.
	save(6)
	<-running
	successor := save(3)
	awaitState(t, c, successor, "SCHEDULED")
	close(proceed)
	awaitState(t, c, successor, "SUCCEEDED")

	// A retry for the old time is cancelled.
	failed := save(18)
	awaitFailure(t, c, failed)
	save(72)
	awaitState(t, c, failed, "CANCELLED")

	// A reminder that has missed an update sends nothing.
	early := must(Remind.Submit(ctx, c, 7)).ID
	until(t, "the reminder snoozes", func() bool { return must(c.Get(ctx, early)).GetScheduledFor() == "snooze" })
	expect(t, "the end of the snooze", must(c.Get(ctx, early)).GetEligibleTime().AsTime().Sub(now).Round(time.Hour), 48*time.Hour)
	move(-1)
	must(Remind.Run(ctx, c, 7))
	calendar.appointment = nil
	must(Remind.Run(ctx, c, 7))
	expect(t, "hours of notice", fmt.Sprintf("%d", sent), "[12 6 3]")
}
