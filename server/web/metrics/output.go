package metrics

import "github.com/taskraft/taskraft/cluster"

// collectOutput collects the metrics of this master's copy of the stored output.
func collectOutput(s metricSink, o *cluster.OutputStats) {
	failing := 0.0
	if o.Err != nil {
		failing = 1
	}
	s.gauge("output_bytes", "Size of this master's stored task output (node).", float64(o.Bytes))
	s.gauge("output_limit_bytes", "Size above which the oldest output is removed. It shrinks when the disk fills (node).", float64(o.Limit))
	s.gauge("output_failing", "1 while this master cannot store output, because its disk is full, failing or hanging (node).", failing)
	s.counter("output_received_bytes_total", "Output that this master received for storage as the leader, before compression (node).", float64(o.Received))
	s.counter("output_dropped_bytes_total", "Output that this master did not store as the leader, because its disk was too slow, full or failing (node).", float64(o.Dropped))
}
