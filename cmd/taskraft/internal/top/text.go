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

// The styles, in the terminal's own colours: they suit dark and light ones.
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

// formatCount is a number with its thousands apart.
func formatCount(n uint64) string {
	s := strconv.FormatUint(n, 10)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// formatCountOrDot is count, and a dot for nothing: eyes find what there is.
func formatCountOrDot(n uint64) string {
	if n == 0 {
		return "·"
	}
	return formatCount(n)
}

// formatRate is a rate, with a decimal while it is small.
func formatRate(r float64) string {
	switch {
	case r <= 0:
		return "·"
	case r < 9.95:
		return fmt.Sprintf("%.1f", r)
	}
	return formatCount(uint64(math.Round(r)))
}

// formatRateWithUnit is formatRate for running text.
func formatRateWithUnit(r float64) string {
	if r <= 0 {
		return "0/s"
	}
	return formatRate(r) + "/s"
}

// formatDuration is a duration for people, empty for none.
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

// justify puts two texts at the ends of a line; the left one gives way.
func justify(left, right string, width int) string {
	left = clip(left, max(width-lipgloss.Width(right)-1, 0))
	return left + strings.Repeat(" ", max(width-lipgloss.Width(left)-lipgloss.Width(right), 0)) + right
}

// clip cuts a text that may have styles.
func clip(s string, width int) string {
	if lipgloss.Width(s) <= width {
		return s
	}
	return lipgloss.NewStyle().MaxWidth(width).Render(s)
}
