package cron

import (
	"strconv"
	"strings"
	"testing"
	"time"
)

// referenceMatcher is a naive implementation of cron matching. It shares no code with this package
// or with gronx.
type referenceMatcher struct {
	minute, hour, dom, month, dow [60]bool
	eitherDay                     bool // both day fields are restricted
	lastDay                       bool // the day of month is L
	nth                           int  // occurrence of the weekday within the month, or 0 for any
	everyHour                     bool
}

func newReferenceMatcher(expr string) *referenceMatcher {
	f := strings.Fields(expr)
	m := &referenceMatcher{minute: parseValueSet(f[0], 0, 59), hour: parseValueSet(f[1], 0, 23), month: parseValueSet(f[3], 1, 12)}
	m.lastDay = f[2] == "L"
	if !m.lastDay {
		m.dom = parseValueSet(f[2], 1, 31)
	}
	weekday, n, _ := strings.Cut(f[4], "#")
	m.nth, _ = strconv.Atoi(n)
	m.dow = parseValueSet(weekday, 0, 6)
	m.dow[0] = m.dow[0] || m.dow[7]
	m.eitherDay = f[2][0] != '*' && f[4] != "*" && !strings.HasPrefix(f[4], "*/")
	m.everyHour = true
	for _, on := range m.hour[:24] {
		m.everyHour = m.everyHour && on
	}
	return m
}

func parseValueSet(s string, low, high int) (out [60]bool) {
	for item := range strings.SplitSeq(s, ",") {
		span, stepText, _ := strings.Cut(item, "/")
		step, err := strconv.Atoi(stepText)
		if err != nil {
			step = 1
		}
		a, b := low, high
		if span != "*" {
			first, second, ranged := strings.Cut(span, "-")
			a, _ = strconv.Atoi(first)
			if ranged {
				b, _ = strconv.Atoi(second)
			} else if stepText == "" {
				b = a
			}
		}
		for v := a; v <= b; v += step {
			out[v] = true
		}
	}
	return out
}

// wallMinute is a wall-clock time, in minutes since 1970.
type wallMinute int64

func (m *referenceMatcher) matches(w wallMinute) bool {
	if !m.minute[w%60] || !m.hour[w/60%24] {
		return false
	}
	t := time.Unix(int64(w)*60, 0).UTC()
	dom := m.dom[t.Day()] || (m.lastDay && t.AddDate(0, 0, 1).Day() == 1)
	dow := m.dow[t.Weekday()] && (m.nth == 0 || (t.Day()+6)/7 == m.nth)
	if m.eitherDay {
		return m.month[t.Month()] && (dom || dow)
	}
	return m.month[t.Month()] && dom && dow
}

// minuteSample describes one minute of real time: its Unix time, the time that the wall clock
// shows, and the time that the clock would show if it had not just jumped forward.
type minuteSample struct {
	at              int64
	shows, expected wallMinute
	repeated        bool // the wall clock has shown this time before
}

func (m *minuteSample) isJump() bool { return m.repeated || m.expected != m.shows }

func sampleMinutes(t *testing.T, zone string, from time.Time, years int) []minuteSample {
	t.Helper()
	loc, err := LoadZone(zone)
	if err != nil {
		t.Fatal(err)
	}
	var out []minuteSample
	newest := wallMinute(0)
	for at, end := from, from.AddDate(years, 0, 0); at.Before(end); at = at.Add(time.Minute) {
		_, offset := at.In(loc).Zone()
		shows := wallMinute(at.Unix()+int64(offset)) / 60
		m := minuteSample{at: at.Unix(), shows: shows, expected: shows, repeated: shows <= newest}
		if !m.repeated && newest != 0 {
			m.expected = newest + 1
		}
		newest = max(newest, shows)
		out = append(out, m)
	}
	return out
}

// fires reports whether a rule should fire in this minute.
func (m *minuteSample) fires(x *referenceMatcher) bool {
	switch {
	case x.everyHour:
		return x.matches(m.shows)
	case m.repeated:
		return false
	}
	for w := m.expected; w <= m.shows; w++ { // covers several minutes after a gap
		if x.matches(w) {
			return true
		}
	}
	return false
}

// TestNextMatchesBruteForce compares Next with the reference for every minute of several years, in
// zones whose clocks jump by an hour, by half an hour, at midnight, by a day, or for Ramadan (S11).
func TestNextMatchesBruteForce(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	zones := []struct {
		name  string
		from  int // year
		years int
	}{
		{"Europe/Berlin", 2028, 1},
		{"America/New_York", 2026, 1},
		{"Australia/Lord_Howe", 2025, 1},
		{"America/Sao_Paulo", 2018, 1},
		{"Africa/Casablanca", 2026, 1},
		{"Pacific/Apia", 2011, 1},
		{"America/St_Johns", 2006, 1},
	}
	exprs := []string{
		"30 2 * * *", "0 0 * * *", "15 */2 20-31 3,10 *", "0,30 1-3 * * 0", "5 4 31 * *", "0 12 29 2 *", "0 3 1-7 * 1", "10 23 */10 * *",
		"45 * */8 * *", "17 0-23/1 28 3,10,11 *", "0 0 13 * 5", "20 2 L * *", "0 1 * * 7#2", "59 23 31 12 *", "0 2-23/7 * * 1-5",
	}
	for _, zone := range zones {
		t.Run(zone.name, func(t *testing.T) {
			t.Parallel()
			all := sampleMinutes(t, zone.name, time.Date(zone.from, 1, 1, 0, 0, 0, 0, time.UTC), zone.years)
			for _, expr := range exprs {
				compareWithReference(t, expr, zone.name, all)
			}
			for i := range all { // the densest rules, around each jump
				if all[i].isJump() && !all[max(i-1, 0)].isJump() {
					around := all[max(i-180, 0):min(i+180, len(all))]
					compareWithReference(t, "* * * * *", zone.name, around)
					compareWithReference(t, "* 0-22 * * *", zone.name, around)
				}
			}
		})
	}
}

func compareWithReference(t *testing.T, expr, zone string, all []minuteSample) {
	t.Helper()
	x, r := newReferenceMatcher(expr), mustParse(t, expr, zone)
	next, ok := r.Next(time.Unix(all[0].at, 0))
	n := 0
	for i := range all[1:] {
		m := &all[i+1]
		if !m.fires(x) {
			continue
		}
		if want := time.Unix(m.at, 0).UTC(); !ok || next != want {
			t.Fatalf("%s in %s: fires at %s, want %s", expr, zone, next, want)
		}
		n++
		next, ok = r.Next(next)
	}
	if last := time.Unix(all[len(all)-1].at, 0); ok && !next.After(last) {
		t.Fatalf("%s in %s: fires at %s, want nothing until %s", expr, zone, next, last)
	}
	if n == 0 && len(all) > 100_000 && expr != "0 12 29 2 *" {
		t.Fatalf("%s in %s never fired", expr, zone)
	}
}
