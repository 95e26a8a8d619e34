package faktory

import (
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// Stored tasks and tokens contain the mapped names, so the mapping must never change.
func TestQueueNameMappingIsStable(t *testing.T) {
	for name, want := range map[string]string{
		"mail": "mail", "Mail": "mail--c1", "highPriority": "highpriority--c10", "_low": "q_low--p0", "MAIL": "mail--cf",
		strings.Repeat("x", 65): strings.Repeat("x", 40) + "--h9537c5fdf120482f",
	} {
		if got := queueName(name); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

func TestMappedNamesAreValid(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		name := rapid.OneOf(rapid.StringMatching(`[A-Za-z0-9._-]{1,70}`), rapid.StringN(1, 200, -1)).Draw(t, "name")
		queue := queueName(name)
		if !validTaskraftQueue.MatchString(queue) || !validWID.MatchString(workerName(name)) {
			t.Fatalf("got queue %q and worker %q", queue, workerName(name))
		}
		if back := faktoryQueueName(queue); queueName(back) != queue || (validFaktoryQueue.MatchString(name) && len(name) < 48 && queue != name && back != name) {
			t.Fatalf("%q is shown as %q", queue, back)
		}
	})
}
