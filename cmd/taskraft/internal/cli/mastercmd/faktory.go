package mastercmd

import (
	"log/slog"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// fwpRows returns the settings of the port for the Faktory Work Protocol (FWP).
func (m *masterConfig) fwpRows() settings.Table {
	m.fwpRow = app.Setting("master.fwp_addr", settings.Row{
		Flag: "fwp-addr", Arg: "HOST:PORT", Value: settings.Text(&m.fwpAddr, settings.CheckListenAddr),
		Doc: "listen address for Faktory clients and workers (default disabled)", Example: "127.0.0.1:7419",
	})
	m.fwpPasswordRow = app.Setting("master.fwp_password_file", settings.Row{
		Flag: "fwp-password-file", Arg: "FILE", Value: settings.Path(&m.fwpPasswordFile),
		Doc: "file of passwords for Faktory clients, one per line, reread at each login; with a cluster key, these must be tokens", Example: "/etc/taskraft/faktory.passwords",
	})
	return settings.Table{m.fwpRow, m.fwpPasswordRow}
}

// checkFWP reports a password file without a Faktory port, a port at which no client could
// authenticate, and an address that another port uses.
func (m *masterConfig) checkFWP(add addProblemFunc) {
	switch {
	case m.fwpAddr == "" && m.fwpPasswordFile != "":
		add(m.fwpPasswordRow, "has no effect without --fwp-addr", phrase.Quoted(m.fwpPasswordFile), "both or neither", "add --fwp-addr HOST:PORT")
	case m.fwpAddr != "" && m.fwpPasswordFile == "" && m.hasClusterKey:
		add(m.fwpPasswordRow, "missing: with a cluster key, Faktory clients must use a token as their password", "", "a file with their tokens", "add --fwp-password-file FILE")
	case m.fwpAddr != "" && !hasPortZero(m.fwpAddr) && (m.fwpAddr == m.grpcAddr || m.fwpAddr == m.raftAddr || m.fwpAddr == m.httpAddr):
		add(m.fwpRow, "the same address as another port of this master", phrase.Quoted(m.fwpAddr), "a separate address", "choose another port")
	}
}

// loadFaktoryPasswords opens --fwp-password-file, which holds the passwords of the clients at
// --fwp-addr.
func (m *masterConfig) loadFaktoryPasswords(log *slog.Logger) error {
	if m.fwpPasswordFile == "" {
		return nil
	}
	hint := "use a file that only this user can read, with one password per line"
	if m.hasClusterKey {
		hint = "use a file that only this user can read, with one token per line"
	}
	file, err := trust.OpenPasswords(m.fwpPasswordFile, m.hasClusterKey, log)
	if err != nil {
		return exit.With(exit.Usage, hint, "--fwp-password-file: %w", err)
	}
	m.fwpPasswords = file.Current
	return nil
}
