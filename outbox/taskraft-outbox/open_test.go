//go:build unix

package main

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/taskraft/taskraft/outbox"
)

// describeURL returns the connection settings that a URL specifies, without connecting.
func describeURL(address string) (string, error) {
	if db, err := openDatabase(address); err != nil {
		return "", err
	} else if err := db.Close(); err != nil {
		return "", err
	}
	scheme, rest, _ := strings.Cut(strings.Trim(address, `"`), ":")
	rest, query, _ := strings.Cut(rest, "?")
	p, _ := parseParameters(query)
	switch d, _ := parseDialect(scheme); d {
	case outbox.PostgreSQL:
		c, path, err := postgresConfig(rest, p)
		return fmt.Sprintf("%s:%s %s %d %s path=%s %v", c.User, c.Password, c.Host, c.Port, c.Database, path, c.RuntimeParams), err
	case outbox.MySQL:
		c, err := mysqlConfig(rest, p)
		return fmt.Sprintf("%s:%s %s %s %s", c.User, c.Passwd, c.Net, c.Addr, c.DBName), err
	}
	return findSQLiteFile(rest)
}

func TestFrameworkURLsAreParsed(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("APP_ENV", "prod")
	for _, file := range []string{"db.sqlite3", "prisma/dev.db", "var/data_prod.db", "my app.db"} {
		must(t, os.MkdirAll(filepath.Dir(file), 0o700))
		must(t, os.WriteFile(file, nil, 0o600))
	}
	for _, tt := range []struct{ url, want string }{
		{"postgres://u:p@w@127.0.0.1/app", "u:p@w 127.0.0.1 5432 app path= map[]"},
		{"postgis://u:p%23w@127.0.0.1/app?conn_max_age=600&currentSchema=a,b", "u:p#w 127.0.0.1 5432 app path=a,b map[]"},
		{"postgres://u:p@%2Fvar%2Flib%2Fpostgresql/app", "u:p /var/lib/postgresql 5432 app path= map[]"},
		{"postgresql://u:p@localhost/app?host=/run/postgresql&schema=My", `u:p /run/postgresql 5432 app path="My" map[]`},
		{"postgresql://u:p@[::1]:6432/app?pool=5&encoding=unicode&prepared_statements=false&schema_search_path=x", "u:p ::1 6432 app path=x map[]"},
		{`"pdo-pgsql://u:!ChangeMe!@127.0.0.1:5432/app?serverVersion=16&charset=utf8"`, "u:!ChangeMe! 127.0.0.1 5432 app path= map[]"},
		{"postgresql+psycopg://u:p@127.0.0.1/app?options=-c%20a.b%3D1&app.tenant=7", "u:p 127.0.0.1 5432 app path= map[app.tenant:7 options:-c a.b=1]"},
		{"mysql://u:p%40w@127.0.0.1/app?serverVersion=10.11.2-MariaDB&charset=utf8mb4", "u:p@w tcp 127.0.0.1:3306 app"},
		{"pdo-mysql://u:p@127.0.0.1?dbname=app", "u:p tcp 127.0.0.1:3306 app"},
		{"trilogy://u:p@[::1]/app?pool=5", "u:p tcp [::1]:3306 app"},
		{"mysql2://u:p@localhost/app?socket=/run/m.sock", "u:p unix /run/m.sock app"},
		{"mysqlgis://u:p@%2Frun%2Fm.sock/app", "u:p unix /run/m.sock app"},
		{"mysql://u:p@/run/m.sock/app", "u:p unix /run/m.sock app"},
		{"mysql://u:p@/app?unix_socket=/run/m.sock", "u:p unix /run/m.sock app"},
		{"sqlite:///db.sqlite3", "db.sqlite3"},
		{"sqlite:///" + dir + "/db.sqlite3", dir + "/db.sqlite3"},
		{"sqlite://" + dir + "/db.sqlite3", dir + "/db.sqlite3"},
		{"sqlite3:db.sqlite3?pool=5&timeout=5000", "db.sqlite3"},
		{"sqlite:///my%20app.db", "my app.db"},
		{"file:./dev.db", "prisma/dev.db"},
		{"sqlite:///%kernel.project_dir%/var/data_%kernel.environment%.db", "var/data_prod.db"},
	} {
		if got, err := describeURL(tt.url); got != tt.want || err != nil {
			t.Errorf("%s: got %q (%v), want %q", tt.url, got, err, tt.want)
		}
	}
}

// TestSQLiteFileIsNotCreated checks that a relay that starts before the application's first
// migration finds the file wherever the migration creates it.
func TestSQLiteFileIsNotCreated(t *testing.T) {
	t.Chdir(t.TempDir())
	db, err := openDatabase("file:./dev.db")
	must(t, err)
	defer db.Close()
	if err := db.PingContext(t.Context()); !errors.Is(err, errNoSQLiteFile) || !strings.Contains(err.Error(), "prisma/dev.db") {
		t.Errorf("without a file: got %v, want an error that names it", err)
	}
	must(t, os.Mkdir("prisma", 0o700))
	must(t, os.WriteFile("prisma/dev.db", nil, 0o600))
	must(t, db.PingContext(t.Context()))
	if _, err := os.Stat("dev.db"); err == nil {
		t.Error("the relay has created a file")
	}
}

func TestRejectedURLs(t *testing.T) {
	for _, scheme := range []string{"postgres", "mysql"} {
		for query, want := range map[string]string{
			"sslidentity=client.p12":            "sslidentity is not supported",
			"ssl_cipher=AES":                    "ssl_cipher is not supported",
			"driverOptions[1009]=ca.pem":        "is not supported",
			"gssencmode=require":                "gssencmode is not supported",
			"useSSL=true":                       "useSSL is not supported",
			"ssl-mode=strong":                   "not a TLS mode",
			"ssl={%22rejectUnauthorized%22:1}":  "not a TLS mode",
			"sslmode=disable&sslaccept=strict":  "sslaccept requires TLS, but sslmode turns it off",
			"sslmode=require&ssl-mode=DISABLED": "two values",
			"a=1;sslmode=require":               "cannot read the URL's parameters",
			"sslcert=ca.pem":                    "prisma/ca.pem",
			"sslkey=key.pem":                    "both sslcert and sslkey",
			"ssl-ca=missing.pem":                "missing.pem",
		} {
			_, err := openDatabase(scheme + "://u:s3cret@127.0.0.1/app?" + query)
			if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") {
				t.Errorf("%s with %s: got %v, want %s", scheme, query, err, want)
			}
		}
	}
}

func TestUnescapedPasswordIsNotShown(t *testing.T) {
	for _, scheme := range []string{"postgres", "mysql"} {
		for _, separator := range "/?#" {
			_, err := openDatabase(scheme + "://u:p@127.0.0.1" + string(separator) + "s3cret@127.0.0.1/app")
			if err == nil || !strings.Contains(err.Error(), "percent-encode the password") || strings.Contains(err.Error(), "s3cret") {
				t.Errorf("%s with %c: got %v", scheme, separator, err)
			}
		}
	}
}

func TestKeywordStringIsNotShown(t *testing.T) {
	if _, err := openDatabase("user=u password=s3cret host=::1"); err == nil || strings.Contains(err.Error(), "s3cret") {
		t.Errorf("got %v, want an error without the password", err)
	}
}

func TestHelpDoesNotShowTheURL(t *testing.T) {
	t.Setenv("DATABASE_URL", "mysql://u:s3cret@127.0.0.1/app")
	var help strings.Builder
	must(t, run(t.Context(), []string{"help"}, &help))
	if strings.Contains(help.String(), "s3cret") {
		t.Errorf("the help has the password:\n%s", &help)
	}
	for _, args := range [][]string{nil, {"run"}, {"schema"}} {
		if err := run(t.Context(), append(args, os.Getenv("DATABASE_URL")), &help); err == nil || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("the URL after %v: got %v, want an error without the password", args, err)
		}
	}
	if s, _ := relayFlags(); s.database != os.Getenv("DATABASE_URL") {
		t.Errorf("the database is %q", s.database)
	}
}

func TestMySQLNeedsADatabase(t *testing.T) {
	if _, err := openDatabase("mysql://u@127.0.0.1"); err == nil || !strings.Contains(err.Error(), "names no database") {
		t.Errorf("got %v", err)
	}
}

func TestTLSSpellings(t *testing.T) {
	for query, want := range map[string]tlsMode{
		`ssl={"rejectUnauthorized":true}`:        tlsVerifyFull,
		`ssl={"rejectUnauthorized":%20false}`:    tlsRequire,
		"sslverify=true":                         tlsVerifyFull,
		"ssl_verify_cert=True":                   tlsVerifyCA,
		"ssl_verify_identity=1":                  tlsVerifyFull,
		"ssl_ca=ca.pem&ssl_check_hostname=false": tlsVerifyCA,
		"ssl_ca=ca.pem&ssl_check_hostname=true":  tlsVerifyFull,
		"ssl_check_hostname=false":               tlsRequire,
		"ssl_disabled=true":                      tlsDisable,
		"ssl_disabled=false&ssl-mode=REQUIRED":   tlsRequire,
	} {
		p, err := parseParameters(query)
		must(t, err)
		if o, err := p.takeTLS(); err != nil || o.mode != want || len(p) > 0 {
			t.Errorf("%s: got %q (%v) without %v, want %q", query, o.mode, err, p.names(), want)
		}
	}
}

func TestSystemCAsVerifyTheName(t *testing.T) {
	p, err := parseParameters("sslrootcert=system")
	must(t, err)
	cfg, err := mysqlConfig("//u@localhost/app", p)
	must(t, err)
	if cfg.TLS.InsecureSkipVerify || cfg.TLS.ServerName != "localhost" {
		t.Error("the server's name is not verified")
	}
}

// writeCertificate writes a self-signed certificate for 127.0.0.1 and its key to files that the
// database servers can read.
func writeCertificate(t *testing.T) (cert, key string) {
	s := httptest.NewUnstartedServer(nil)
	s.StartTLS()
	s.Close()
	der, err := x509.MarshalPKCS8PrivateKey(s.TLS.Certificates[0].PrivateKey)
	must(t, err)
	dir, _ := newServerDir(t)
	cert, key = dir+"/cert.pem", dir+"/key.pem"
	must(t, os.WriteFile(cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}), 0o644))
	must(t, os.WriteFile(key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600))
	owner, err := os.Stat(dir)
	must(t, err)
	must(t, os.Chown(key, int(owner.Sys().(*syscall.Stat_t).Uid), -1))
	return cert, key
}

// TestTLSParametersTakeEffect checks the effect of each spelling of a TLS parameter on a real
// connection.
func TestTLSParametersTakeEffect(t *testing.T) {
	t.Parallel()
	cert, key := writeCertificate(t)
	servers := map[string]struct{ address, encrypted string }{
		"mysql": {
			startMariaDBWith(t, "--ssl-cert="+cert, "--ssl-key="+key),
			"SHOW SESSION STATUS WHERE Variable_name = 'Ssl_version' AND Value LIKE 'TLS%'",
		},
		"postgres": {
			startPostgresWith(t, "-c", "ssl=on", "-c", "ssl_cert_file="+cert, "-c", "ssl_key_file="+key),
			"SELECT 1 FROM pg_stat_ssl WHERE pid = pg_backend_pid() AND ssl",
		},
	}
	for name, s := range servers {
		connect(t, s.address)
		address, _, _ := strings.Cut(s.address, "?")
		otherName := strings.Replace(address, "127.0.0.1", "localhost", 1)
		for url, want := range map[string]string{
			address:                                                "encrypted",
			address + "?ssl-mode=DISABLED":                         "plaintext",
			address + "?ssl_mode=required":                         "encrypted",
			address + "?ssl-mode=VERIFY_IDENTITY":                  "unknown authority",
			address + "?sslmode=verify-ca":                         "unknown authority",
			address + "?sslaccept=strict":                          "unknown authority",
			address + "?tls=true":                                  "unknown authority",
			address + "?sslaccept=strict&sslcert=" + cert:          "encrypted",
			address + "?ssl-mode=VERIFY_IDENTITY&ssl-ca=" + cert:   "encrypted",
			otherName + "?sslca=" + cert:                           "encrypted",
			otherName + "?sslmode=verify-full&sslrootcert=" + cert: "not localhost",
		} {
			if got := probeTransport(t, url, s.encrypted); !strings.Contains(got, want) {
				t.Errorf("%s: %s: got %s, want %s", name, url, got, want)
			}
		}
	}
}
