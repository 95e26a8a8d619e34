package metrics

import (
	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/fsm"
)

// collectArchive collects the metrics of this master's copy of the archive.
func collectArchive(s metricSink, a *cluster.ArchiveStats) {
	for series, outcome := range [...]string{fsm.SeriesSucceeded: "succeeded", fsm.SeriesFailed: "failed"} {
		s.gauge("archive_tasks", "Tasks in this master's archive. Failed tasks are DEAD or CANCELLED (node).", float64(a.Tasks[series]), "outcome", outcome)
	}
	s.gauge("archive_bytes", "Size of this master's archive (node).", float64(a.Bytes))
	s.gauge("archive_limit_bytes", "Size above which the oldest files of the archive are removed (node).", float64(a.Limit))
	s.gauge("archive_missing_tasks", "Archived tasks that this master lacks. It fetches them from the other masters (node).", float64(a.Missing))
	s.counter("archive_dropped_tasks_total", "Tasks that this master did not archive because its disk was too slow or failed (node).", float64(a.Dropped))
}
