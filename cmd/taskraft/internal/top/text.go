package top

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"charm.land/lipgloss/v2"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

// The styles use the terminal's own palette, so that they suit both dark and light themes.
var (
	boldStyle     = lipgloss.NewStyle().Bold(true)
	faintStyle    = lipgloss.NewStyle().Faint(true)
	goodStyle     = lipgloss.NewStyle().Foreground(lipgloss.Green)
	warnStyle     = lipgloss.NewStyle().Foreground(lipgloss.Yellow)
	badStyle      = lipgloss.NewStyle().Foreground(lipgloss.Red)
	accentStyle   = lipgloss.NewStyle().Foreground(lipgloss.Cyan)
	selectedStyle = lipgloss.NewStyle().Reverse(true)
	plainStyle    = lipgloss.NewStyle()
)

// formatCount formats n with thousands separators.
func formatCount(n uint64) string {
	s := strconv.FormatUint(n, 10)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// formatCountOrDot is like formatCount, but returns a dot for zero, so that the other values stand
// out.
func formatCountOrDot(n uint64) string {
	if n == 0 {
		return "·"
	}
	return formatCount(n)
}

// formatRate formats a rate per second, with one decimal if it is below 10. It returns a dot for
// zero.
func formatRate(r float64) string {
	switch {
	case r <= 0:
		return "·"
	case r < 9.95:
		return fmt.Sprintf("%.1f", r)
	}
	return formatCount(uint64(math.Round(r)))
}

// formatRateWithUnit is like formatRate, but appends "/s" and prints zero as a number.
func formatRateWithUnit(r float64) string {
	if r <= 0 {
		return "0/s"
	}
	return formatRate(r) + "/s"
}

// formatDuration formats a rounded duration. It returns a dot unless d is positive.
func formatDuration(d time.Duration) string {
	switch {
	case d <= 0:
		return "·"
	case d < time.Millisecond:
		return show.Duration(d.Round(time.Microsecond))
	case d < time.Second:
		return show.Duration(d.Round(100 * time.Microsecond))
	case d < time.Minute:
		return show.Duration(d.Round(100 * time.Millisecond))
	}
	return show.Duration(d)
}

// justify places two texts at the ends of a line. The left text is truncated if they do not both
// fit.
func justify(left, right string, width int) string {
	left = clip(left, max(width-lipgloss.Width(right)-1, 0))
	return left + strings.Repeat(" ", max(width-lipgloss.Width(left)-lipgloss.Width(right), 0)) + right
}

// clip truncates a text that may contain styles.
func clip(s string, width int) string {
	if lipgloss.Width(s) <= width {
		return s
	}
	return lipgloss.NewStyle().MaxWidth(width).Render(s)
}
