package rpc

import (
	"net/netip"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxTokenRate is the highest rate limit of a token, in tasks per second.
const maxTokenRate = 1_000_000

// maxAllowedPrefixes limits the IP addresses and prefixes in a token's allowlist.
const maxAllowedPrefixes = 64

// parseGrants validates grants and returns them in canonical form.
func (v *violations) parseGrants(grants []string) []string {
	r, err := rights.Parse(grants)
	if err != nil {
		v.add("may", "%v", err)
		return nil
	}
	return r.Strings()
}

// parseExpireTime validates a token's expiry and returns it in Unix nanoseconds, or 0 for never.
func (v *violations) parseExpireTime(at *timestamppb.Timestamp) int64 {
	if at == nil {
		return 0
	}
	t := at.AsTime()
	if remaining := time.Until(t); at.CheckValid() != nil || remaining <= 0 || remaining > 100*year {
		v.add("expire_time", "want a future time, within 100 years")
		return 0
	}
	return t.UnixNano()
}

// parseAllowlist validates IP addresses and prefixes, and returns them all as prefixes.
func (v *violations) parseAllowlist(in []string) []string {
	if len(in) > maxAllowedPrefixes {
		v.add("from", "got %d, want at most %d", len(in), maxAllowedPrefixes)
		return nil
	}
	out := make([]string, 0, len(in))
	for _, text := range in {
		p, err := netip.ParsePrefix(text)
		if ip, addrErr := netip.ParseAddr(text); addrErr == nil {
			p, err = ip.Unmap().WithZone("").Prefix(ip.Unmap().BitLen())
		}
		if err != nil {
			v.add("from", "got %s, want an IP address or a prefix such as 10.0.0.0/8", quoted(text))
			continue
		}
		out = append(out, p.Masked().String())
	}
	return out
}

// checkTokenRate validates a token's rate limit, in tasks per second. 0 means no limit.
func (v *violations) checkTokenRate(rate uint32) uint32 {
	if rate > maxTokenRate {
		v.add("rate", "got %d, want at most %d tasks per second", rate, maxTokenRate)
	}
	return rate
}

// parseOrCreateSecret returns the id and hash by which masters verify a new secret. If the request
// supplies none, it generates a secret, and also returns the token's text as line.
func (s *Server) parseOrCreateSecret(v *violations, in *taskraftv1.NewSecret) (line string, out *fsmpb.TokenSecret) {
	if in != nil {
		if len(in.GetId()) != len(trust.Pin{}) || len(in.GetClusterKey()) != len(trust.Pin{}) || len(in.GetSum()) != len(fsm.TokenSecret{}.Sum) {
			v.add("new_secret", "want 16 bytes of id and cluster_key, and 32 of sum")
		}
		return "", &fsmpb.TokenSecret{Id: in.GetId(), Sum: in.GetSum(), ClusterKey: in.GetClusterKey()}
	}
	line = trust.NewToken(s.cfg.Negotiator.Pin())
	t, err := trust.ParseToken(line)
	if err != nil {
		panic(err) // unreachable: NewToken has just created it
	}
	id := t.ID()
	sum := t.Sum()
	key := t.Cluster()
	return line, &fsmpb.TokenSecret{Id: id[:], Sum: sum[:], ClusterKey: key[:]}
}

// toAPIToken converts a token, without the hashes of its secrets.
func toAPIToken(t *fsm.Token) *taskraftv1.Token {
	if t == nil {
		return nil
	}
	out := &taskraftv1.Token{
		Name: t.Name, May: t.Rights.Strings(), ExpireTime: toTimestamp(t.Expires), From: t.From,
		CreateTime: toTimestamp(t.MadeAt), CreatedBy: t.MadeBy, Rate: t.Rate, Issuer: t.Issuer, Subject: t.Subject,
		SubjectIsPattern: t.Pattern,
	}
	if p := t.Person; p != nil {
		var end int64
		for _, x := range t.Secrets {
			end = max(end, x.Expires)
		}
		out.LoginTime = toTimestamp(p.LoginAt)
		out.Claims = p.Claims
		out.LoginExpireTime = toTimestamp(end)
		out.Addresses = p.Addresses
		return out
	}
	for _, x := range t.Secrets {
		out.Id = trust.Pin(x.ID).String()
		out.ClusterKeys = append(out.ClusterKeys, trust.Pin(x.ClusterKey).Short())
		if x.Expires != 0 {
			out.RenewedUntil = toTimestamp(x.Expires)
		}
	}
	return out
}
