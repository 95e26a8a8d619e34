package mastercmd

import (
	"fmt"
	"path"
)

// sharedSettings returns the settings that must be the same on every master, keyed by flag name.
func (m *masterConfig) sharedSettings() map[string]string {
	values := map[string]any{"raft-timing": m.raftTiming, "max-payload": m.maxPayload, "max-result": m.maxResult, "session-ttl": m.sessionTTL, "backup-store": ""}
	if b := &m.backups; b.location != "" {
		values["backup-store"] = path.Clean(b.location)
		values["backup-endpoint"] = path.Clean(b.s3.Endpoint)
		values["backup-key-file"] = b.KeyID()
		values["backup-interval"] = b.FullInterval
		values["backup-log-interval"] = b.LogInterval
		values["backup-retention"] = b.Retention
		values["backup-history"] = b.History
		// A leader backs up only the task output and the events that it has stored itself, so all
		// masters must have the same limits for them.
		if b.History {
			values["output-bytes"], values["event-bytes"] = m.outputBytes, m.eventBytes
		}
	}
	shared := make(map[string]string, len(values))
	for flag, v := range values {
		shared[flag] = fmt.Sprint(v)
	}
	return shared
}
