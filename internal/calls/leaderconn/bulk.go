package leaderconn

import (
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// bulkConn is a second connection to a master, which carries blob transfers and is opened on first
// use. On a shared connection over a slow link, heartbeats and probes would time out behind the
// bytes of a transfer.
type bulkConn struct {
	mu   sync.Mutex
	conn *grpc.ClientConn
}

// connFor returns the connection for a streaming method: the bulk connection for blob transfers,
// and otherwise the main one.
func (m *master) connFor(method string) (_ *grpc.ClientConn, err error) {
	if method != taskraftv1.BlobService_UploadBlob_FullMethodName && method != taskraftv1.BlobService_DownloadBlob_FullMethodName {
		return m.conn.Load(), nil
	}
	m.bulk.mu.Lock()
	defer m.bulk.mu.Unlock()
	if old := m.bulk.conn; old != nil && old.GetState() == connectivity.TransientFailure {
		old.Close() // skips gRPC's backoff, as master.reconnect does
		m.bulk.conn = nil
	}
	if err = m.ctx.Err(); err == nil && m.bulk.conn == nil {
		m.bulk.conn, err = m.dial()
	}
	return m.bulk.conn, err
}

func (b *bulkConn) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.conn != nil {
		b.conn.Close()
		b.conn = nil
	}
}
