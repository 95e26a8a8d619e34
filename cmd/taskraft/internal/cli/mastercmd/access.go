package mastercmd

import (
	"log/slog"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/auditlog"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/security/localuser"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// accessRows returns the settings for the public TLS certificate, --same-user and the audit log.
func (m *masterConfig) accessRows() settings.Table {
	m.certRow = app.Setting("master.tls_cert", settings.Row{
		Flag: "tls-cert", Arg: "FILE", Value: settings.Path(&m.certFile),
		Doc: "TLS certificate chain from a CA that browsers trust, for clients that do not use the cluster's own CA", Example: "/etc/taskraft/tls.crt",
	})
	m.certKeyRow = app.Setting("master.tls_key", settings.Row{
		Flag: "tls-key", Arg: "FILE", Value: settings.Path(&m.certKeyFile),
		Doc: "private key for --tls-cert", Example: "/etc/taskraft/tls.key",
	})
	m.sameUserRow = app.Setting("master.same_user", settings.Row{
		Flag: "same-user", Value: settings.OptionalSwitch(&m.sameUser, &m.isSameUserSet),
		Doc: "accept connections only from the master's own user and root (Linux); the default without a cluster key or --insecure",
	})
	return settings.Table{
		m.certRow, m.certKeyRow, m.sameUserRow,
		app.Setting("master.audit_log", settings.Row{
			Flag: "audit-log", Arg: "FILE", Value: settings.Path(&m.auditFile),
			Doc: "file for the audit log, in JSON lines: rejected calls, cluster changes and payload reads (default the master's log)", Example: "/var/log/taskraft/audit.log",
		}),
	}
}

// setUpAccess looks up the process's user for --same-user, and opens the audit log. The caller must
// call closeAudit when the master stops.
func (m *masterConfig) setUpAccess(log *slog.Logger) (closeAudit func(), err error) {
	if err := m.setOwner(localuser.Self); err != nil {
		return nil, err
	}
	if m.auditFile == "" {
		return func() {}, nil
	}
	l, err := auditlog.Open(m.auditFile, log)
	if err != nil {
		return nil, exit.With(exit.Data, "use a file that this user can write to", "--audit-log: %w", err)
	}
	m.audit = slog.New(slog.NewJSONHandler(l, nil)).With("node", m.name)
	return func() {
		if err := l.Close(); err != nil {
			log.Warn("the last lines of the audit log were lost", "err", err)
		}
	}, nil
}

// setOwner restricts a master without a cluster key to the user that self returns, unless it is told not to.
// It fails on a system that cannot tell users apart, because all of them would have full access.
func (m *masterConfig) setOwner(self func() (*localuser.Owner, error)) (err error) {
	isDefault := !m.isSameUserSet && !m.hasClusterKey && !m.insecure
	if !m.sameUser && !isDefault {
		return nil
	}
	if m.owner, err = self(); err != nil {
		return exit.With(exit.Bind,
			"add --cluster-key-file FILE (taskraft key new creates one), or give every user of this machine full access with --same-user=false",
			"a master without a cluster key must keep other users out, and cannot here: %w", err)
	}
	return nil
}

// checkCertificate reports a certificate without its key, a key without its certificate, and either
// of them without a cluster key.
func (m *masterConfig) checkCertificate(add addProblemFunc) {
	switch {
	case m.certFile == "" && m.certKeyFile == "":
	case m.certFile == "":
		add(m.certRow, "missing, and --tls-key is given", "", "both files", "add --tls-cert FILE")
	case m.certKeyFile == "":
		add(m.certKeyRow, "missing, and --tls-cert is given", "", "both files", "add --tls-key FILE")
	case !m.hasClusterKey:
		add(m.certRow, "TLS requires a cluster key", phrase.Quoted(m.certFile), "a cluster key, too", "add --cluster-key-file FILE, or remove --tls-cert and --tls-key")
	}
}

// checkSameUser reports --same-user combined with a cluster key, which identifies callers by
// itself, or with a non-loopback address, where a caller's user cannot be determined.
func (m *masterConfig) checkSameUser(add addProblemFunc) {
	switch {
	case !m.sameUser:
	case m.hasClusterKey:
		add(m.sameUserRow, "a master with a cluster key authenticates clients by key or token", "", "one of them", "remove either --same-user or --cluster-key-file")
	case !settings.IsLoopback(m.grpcAddr) || !settings.IsLoopback(m.raftAddr) || !settings.IsLoopback(m.httpAddr) ||
		(m.fwpAddr != "" && !settings.IsLoopback(m.fwpAddr)):
		add(m.sameUserRow, "cannot identify the users of clients on other machines", "", "loopback addresses", "listen on 127.0.0.1, or use --cluster-key-file FILE instead")
	}
}

// installPublicCertificate loads the operator's --tls-cert, if any, for negotiator to present to
// clients that do not use the cluster's own CA.
func (m *masterConfig) installPublicCertificate(negotiator *trust.Negotiator) error {
	if m.certFile == "" {
		return nil
	}
	public, err := trust.ReadPublicCert(m.certFile, m.certKeyFile)
	if err != nil {
		return exit.With(exit.Usage, "provide the certificate chain and its matching private key, both in PEM format", "--tls-cert, --tls-key: %w", err)
	}
	negotiator.SetPublicCert(public)
	return nil
}
