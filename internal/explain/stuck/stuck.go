package stuck

import (
	"fmt"
	"strings"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxTasksNamed limits the length of the text that Tasks returns.
const maxTasksNamed = 3

// Slots returns the number of a worker's stuck slots, including those whose tasks are still
// STOPPING. Older masters report only the number of the other stuck slots.
func Slots(w *taskraftv1.Worker) int { return max(len(w.GetStuckHandlers()), int(w.GetStuck())) }

// Tasks names the tasks that occupy a worker's stuck slots, as in "task 17 (fetch), task 20". It
// returns "" if no task is known. The kinds in the result are users' text.
func Tasks(w *taskraftv1.Worker) string {
	var names []string
	isNamed := make(map[uint64]bool) // several attempts of one task can be stuck
	for _, h := range w.GetStuckHandlers() {
		if h.GetTask() == 0 || isNamed[h.GetTask()] {
			continue
		}
		isNamed[h.GetTask()] = true
		name := fmt.Sprint("task ", h.GetTask())
		if h.GetKind() != "" {
			name += " (" + h.GetKind() + ")"
		}
		names = append(names, name)
	}
	if len(names) > maxTasksNamed {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxTasksNamed], ", "), len(names)-maxTasksNamed)
	}
	return strings.Join(names, ", ")
}
