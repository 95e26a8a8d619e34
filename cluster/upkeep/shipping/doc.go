// Package shipping takes backups. It writes single backups on request, and continuously uploads
// backups to the backup store while this master is the leader.
package shipping
