// Package cron computes the fire times of schedules. A rule is a five-field cron expression or an
// interval, with a time zone. The gronx library finds the next matching date. This package finds the
// time of day, and handles jumps of the wall clock.
//
// # Daylight saving
//
// A rule that selects specific hours follows the wall clock:
//   - A skipped time (02:30 on the day when 02:00 becomes 03:00) fires once, at the first instant
//     after the gap. Several skipped times fire only once in total.
//   - A repeated time (02:30 on the day when 03:00 becomes 02:00) fires once, at its first
//     occurrence.
//
// A rule that matches every hour follows elapsed time. It fires in both passes through a repeated
// hour, and keeps its spacing across a gap.
//
// Time zones come from package zones. Only the leader evaluates rules, and the replicated state
// stores the results, so masters with different databases do not diverge. [Rule.Relocate] finds a
// run that was planned with another database.
package cron
