package cron

import "time"

// followsZone reports whether the rule's fire times depend on the rules of a time zone.
func (r *Rule) followsZone() bool { return r.interval == 0 && r.zone != time.UTC }

// LocalTime returns the wall-clock time of a fire time, in seconds since 1970, for Relocate. It
// returns 0 if the rule does not follow the wall clock of a time zone.
func (r *Rule) LocalTime(at time.Time) int64 {
	if !r.followsZone() || !r.byWallClock {
		return 0
	}
	return wallClock(at.In(r.zone)).Unix()
}

// Relocate returns the time that a planned run has under this process's tz database. The run may
// have been planned with another database, whose LocalTime for it was localTime. If localTime is 0,
// the run is assumed to be the rule's nearest one. Relocate ignores the rule's start and end.
func (r *Rule) Relocate(planned time.Time, localTime int64) time.Time {
	if !r.followsZone() {
		return planned
	}
	if localTime != 0 {
		planned = ResolveLocalTime(time.Unix(localTime, 0).UTC(), r.zone)
	}
	return r.nearestMatch(planned)
}

// nearestMatch returns the time nearest to t that matches the rule's five fields, or t if none is
// within a day. Of two equally near times it returns the later one.
func (r *Rule) nearestMatch(t time.Time) time.Time {
	nearest := t
	distance := day
	if later, ok := r.nextMatch(t.Add(-time.Second)); ok && later.Sub(t) < distance {
		nearest = later
		distance = later.Sub(t)
	}
	if distance == 0 {
		return nearest
	}
	for earlier, ok := r.nextMatch(t.Add(-distance)); ok && earlier.Before(t); earlier, ok = r.nextMatch(earlier) {
		nearest = earlier
	}
	return nearest
}
