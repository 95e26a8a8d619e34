package trust

import (
	"context"
	"log/slog"
	"time"
)

const (
	// pollInterval is how often a watched file is read.
	pollInterval = 10 * time.Second
	// settleDelay is how long new content must stay unchanged before it is used, because the first
	// read may have seen a partial write.
	settleDelay = time.Second
)

// WatchFiles reloads the credentials when their file changes, until ctx is done. It polls the file
// every ten seconds, and soon after a failed handshake. Invalid content is ignored, and logged
// once. A connection is closed when the key that verified it is removed from the file.
func (cr *Credentials) WatchFiles(ctx context.Context, log *slog.Logger) {
	if cr == nil || cr.file == nil {
		return
	}
	pollForChanges(ctx, cr.reloadWakeup, fileContent{text: cr.file.initialText}, cr.file.poll, func(content fileContent) { cr.reload(content, log) })
}

// pollForChanges calls read periodically until ctx is done. It calls apply when two consecutive
// reads agree on content that differs from the content applied last. A value on wakeup brings the
// next read forward.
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

// requestReload makes WatchFiles read the file soon.
func (cr *Credentials) requestReload() {
	select {
	case cr.reloadWakeup <- struct{}{}:
	default:
	}
}

// fileContent is the result of reading a file, or a pair of files: either the text or an error
// message.
type fileContent struct{ text, err string }

func (f *secretFile) poll() fileContent {
	text, err := f.content()
	if err != nil {
		return fileContent{err: err.Error()}
	}
	return fileContent{text: text}
}

// reload switches to the secrets in content, and closes the connections that they no longer verify.
// If content is invalid, it keeps the previous secrets.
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
		c.raw.Close() // outside the lock, because the raw side of a relayed connection is a Conn whose Close takes it
	}
	log.Info("reloaded the cluster key or token", slog.String("key", next.String()), slog.String("was", previous.String()), slog.Int("ended", len(closed)))
}

// CloseOutdated closes the connections that authenticated with a token that has since been replaced
// in the token file. Call it only after a master has rejected the token, so that replacing a token
// that is still valid interrupts nothing.
//
// It reports whether this or an earlier call has closed a connection at or after the time since. If
// so, a rejected call that began at that time may have used the old token, and is worth a retry.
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

// trackConn registers a connection, so that it is closed when the key that verified it is removed.
// It fails if that key has already been removed.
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
