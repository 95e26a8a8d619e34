package trust

import (
	"context"
	"log/slog"
	"time"
)

const (
	// lookEvery is how often a party reads its file.
	lookEvery = 10 * time.Second
	// lookAgain is how much later a new content must still be there: the first look may have
	// met somebody who writes it.
	lookAgain = time.Second
)

// WatchFiles has the party use what its file has, until ctx ends. It reads the file every ten seconds,
// and soon after a handshake has failed. A content that is no use changes nothing, and is logged
// once. Connections end when the only key that vouches for them is gone.
func (p *Credentials) WatchFiles(ctx context.Context, log *slog.Logger) {
	if p == nil || p.file == nil {
		return
	}
	follow(ctx, p.doubt, look{text: p.file.used}, p.file.look, func(now look) { p.use(now, log) })
}

// follow calls use with what there is to see whenever that is another than the one used before, until
// ctx ends. It looks sooner after a value on doubt.
func follow(ctx context.Context, doubt <-chan struct{}, used look, read func() look, use func(look)) {
	seen := used
	timer := time.NewTimer(lookEvery)
	defer timer.Stop()
	last := time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-doubt:
			timer.Reset(max(0, lookAgain-time.Since(last)))
			continue
		case <-timer.C:
		}
		last = time.Now()
		now := read()
		switch {
		case now == used:
			timer.Reset(lookEvery)
		case now != seen:
			timer.Reset(lookAgain)
		default:
			used = now
			use(now)
			timer.Reset(lookEvery)
		}
		seen = now
	}
}

// suspect has Follow read the file soon.
func (p *Credentials) suspect() {
	select {
	case p.doubt <- struct{}{}:
	default:
	}
}

// look is what a file had, or two together: a text, or a reason why it could not be read.
type look struct{ text, err string }

func (f *secretFile) look() look {
	text, err := f.content()
	if err != nil {
		return look{err: err.Error()}
	}
	return look{text: text}
}

// use takes what a file has from now on.
func (p *Credentials) use(now look, log *slog.Logger) {
	why := now.err
	var has secrets
	if why == "" {
		var err error
		if has, err = p.file.parsed(now.text); err != nil {
			why = err.Error()
		}
	}
	if why != "" {
		log.Warn("cannot reload the cluster key or token file: keeping the previous credentials", slog.String("err", why))
		return
	}
	p.mu.Lock()
	was := p.has
	p.has, p.certs = has, nil
	var ended []*Conn
	for c := range p.open {
		c.outdated = c.outdated || has.tokenID() != was.tokenID()
		if !has.vouchesFor(c) {
			delete(p.open, c)
			ended = append(ended, c)
		}
	}
	p.mu.Unlock()
	for _, c := range ended {
		c.raw.Close() // of a relayed connection this is the relay's Conn, which takes the lock
	}
	log.Info("reloaded the cluster key or token", slog.String("key", has.String()), slog.String("was", was.String()), slog.Int("ended", len(ended)))
}

// CloseOutdated closes the connections that were authenticated with a token that the file no longer has. It
// reports whether any were closed since a time: a call that began then and was rejected is worth a retry.
// Until a master rejects the old token, its connections stay open, so that a rotation interrupts nothing.
func (p *Credentials) CloseOutdated(since time.Time) bool {
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.open {
		if c.outdated {
			c.raw.Close()
			delete(p.open, c)
			p.closedAt = time.Now()
		}
	}
	return !p.closedAt.Before(since)
}

// keep registers a connection that ends with the key that vouches for it, which may be gone by now.
func (p *Credentials) keep(c *Conn) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.has.vouchesFor(c) {
		return errStranger
	}
	p.open[c] = struct{}{}
	c.party = p
	return nil
}

func (p *Credentials) forget(c *Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.open, c)
}
