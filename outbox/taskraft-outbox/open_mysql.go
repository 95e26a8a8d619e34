package main

import (
	"cmp"
	"database/sql"
	"errors"
	"net"
	"net/url"
	"regexp"
	"strings"

	"github.com/go-sql-driver/mysql"
)

func openMySQL(rest string, p parameters) (*sql.DB, error) {
	cfg, err := mysqlConfig(rest, p)
	if err != nil {
		return nil, err
	}
	connector, err := mysql.NewConnector(cfg)
	if err != nil {
		return nil, err
	}
	return sql.OpenDB(connector), nil
}

// socketHost matches a URL whose host is the path of a socket, as Django's users write it. The path
// is either percent-encoded, or unescaped as in django-environ.
var socketHost = regexp.MustCompile(`^(//(?:[^/]*@)?)((?:%2[fF][^/]*)|(?:/.+))(/[^/]*)$`)

// mysqlConfig parses //USER:PASSWORD@HOST:PORT/NAME and its parameters.
func mysqlConfig(rest string, p parameters) (*mysql.Config, error) {
	malformed := errors.New("want mysql://USER:PASSWORD@HOST:PORT/NAME, with a percent-encoded password")
	socket := p.take("socket", "unix_socket", "socketPath")
	if m := socketHost.FindStringSubmatch(rest); m != nil {
		path, err := url.PathUnescape(m[2])
		if err != nil {
			return nil, malformed
		}
		rest, socket = m[1]+m[3], path
	}
	u, err := url.Parse("mysql:" + rest)
	if err != nil || u.Opaque != "" || u.Fragment != "" {
		return nil, malformed
	}
	cfg := mysql.NewConfig()
	password, _ := u.User.Password()
	cfg.User, cfg.Passwd = cmp.Or(p.take("user", "username"), u.User.Username()), cmp.Or(p.take("password"), password)
	host := cmp.Or(p.take("host"), u.Hostname())
	cfg.Net, cfg.Addr = "tcp", net.JoinHostPort(host, cmp.Or(p.take("port"), u.Port(), "3306"))
	cfg.DBName = cmp.Or(p.take("dbname", "database"), strings.TrimPrefix(u.Path, "/"))
	if strings.HasPrefix(host, "/") {
		socket, host = host, ""
	}
	if socket != "" {
		cfg.Net, cfg.Addr = "unix", socket
	} else if host == "" {
		return nil, malformed
	}
	if cfg.DBName == "" {
		return nil, errors.New("the URL names no database: want mysql://USER:PASSWORD@HOST:PORT/NAME")
	}
	cfg.InterpolateParams = true // saves a round trip for each statement
	// The timeout makes the server release the row locks of a relay that freezes or loses its
	// network.
	cfg.Params = map[string]string{"wait_timeout": "30"}

	_, prisma := p["sslaccept"] // Prisma's parameter requests TLS with either of its values
	o, err := p.takeTLS()
	if err != nil {
		return nil, err
	}
	if o.mode == tlsUnset && prisma {
		o.mode = tlsRequire
	} else if o.mode == tlsUnset && socket == "" {
		o.mode = tlsPrefer // as in MySQL's own clients
	}
	if o.mode > tlsDisable {
		cfg.AllowFallbackToPlaintext = o.mode < tlsRequire
		if cfg.TLS, err = o.config(cmp.Or(host, "localhost")); err != nil {
			return nil, err
		}
	}
	return cfg, p.checkRemaining()
}
