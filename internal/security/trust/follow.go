package trust

import (
	"context"
	"log/slog"
	"time"
)

const (
	// pollInterval is how often a party reads its file.
	pollInterval = 10 * time.Second
	// settleDelay is how much later a new content must still be there: the first look may have
	// met somebody who writes it.
	settleDelay = time.Second
)

// WatchFiles has the party use what its file has, until ctx ends. It reads the file every ten seconds,
// and soon after a handshake has failed. A content that is no use changes nothing, and is logged
// once. Connections end when the only key that vouches for them is gone.
func (cr *Credentials) WatchFiles(ctx context.Context, log *slog.Logger) {
	if cr == nil || cr.file == nil {
		return
	}
	pollForChanges(ctx, cr.reloadWakeup, fileContent{text: cr.file.initialText}, cr.file.poll, func(content fileContent) { cr.reload(content, log) })
}

// pollForChanges calls use with what there is to see whenever that is another than the one used before, until
// ctx ends. It looks sooner after a value on doubt.
func pollForChanges(ctx context.Context, wakeup <-chan struct{}, applied fileContent, read func() fileContent, apply func(fileContent)) {
	previous := applied
	timer := time.NewTimer(pollInterval)
	defer timer.Stop()
	lastPoll := time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-wakeup:
			timer.Reset(max(0, settleDelay-time.Since(lastPoll)))
			continue
		case <-timer.C:
		}
		lastPoll = time.Now()
		current := read()
		switch {
		case current == applied:
			timer.Reset(pollInterval)
		case current != previous:
			timer.Reset(settleDelay)
		default:
			applied = current
			apply(current)
			timer.Reset(pollInterval)
		}
		previous = current
	}
}

// requestReload has Follow read the file soon.
func (cr *Credentials) requestReload() {
	select {
	case cr.reloadWakeup <- struct{}{}:
	default:
	}
}

// fileContent is what a file had, or two together: a text, or a reason why it could not be read.
type fileContent struct{ text, err string }

func (f *secretFile) poll() fileContent {
	text, err := f.content()
	if err != nil {
		return fileContent{err: err.Error()}
	}
	return fileContent{text: text}
}

// reload takes what a file has from now on.
func (cr *Credentials) reload(content fileContent, log *slog.Logger) {
	reason := content.err
	var next secrets
	if reason == "" {
		var err error
		if next, err = cr.file.parseContent(content.text); err != nil {
			reason = err.Error()
		}
	}
	if reason != "" {
		log.Warn("cannot reload the cluster key or token file: keeping the previous credentials", slog.String("err", reason))
		return
	}
	cr.mu.Lock()
	previous := cr.current
	cr.current, cr.certs = next, nil
	var closed []*Conn
	for c := range cr.conns {
		c.outdated = c.outdated || next.tokenID() != previous.tokenID()
		if !next.trustsConn(c) {
			delete(cr.conns, c)
			closed = append(closed, c)
		}
	}
	cr.mu.Unlock()
	for _, c := range closed {
		c.raw.Close() // of a relayed connection this is the relay's Conn, which takes the lock
	}
	log.Info("reloaded the cluster key or token", slog.String("key", next.String()), slog.String("was", previous.String()), slog.Int("ended", len(closed)))
}

// CloseOutdated closes the connections that were authenticated with a token that the file no longer has. It
// reports whether any were closed since a time: a call that began then and was rejected is worth a retry.
// Until a master rejects the old token, its connections stay open, so that a rotation interrupts nothing.
func (cr *Credentials) CloseOutdated(since time.Time) bool {
	if cr == nil {
		return false
	}
	cr.mu.Lock()
	defer cr.mu.Unlock()
	for c := range cr.conns {
		if c.outdated {
			c.raw.Close()
			delete(cr.conns, c)
			cr.lastOutdatedClose = time.Now()
		}
	}
	return !cr.lastOutdatedClose.Before(since)
}

// trackConn registers a connection that ends with the key that vouches for it, which may be gone by now.
func (cr *Credentials) trackConn(c *Conn) error {
	cr.mu.Lock()
	defer cr.mu.Unlock()
	if !cr.current.trustsConn(c) {
		return errUntrustedCert
	}
	cr.conns[c] = struct{}{}
	c.creds = cr
	return nil
}

func (cr *Credentials) untrackConn(c *Conn) {
	cr.mu.Lock()
	defer cr.mu.Unlock()
	delete(cr.conns, c)
}
