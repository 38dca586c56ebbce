// Package providers starts the servers that a broker asks about its users, for the tests of internal/auth and of whole
// brokers: OpenLDAP's slapd, and an OpenID provider. They listen on loopback, until the end of the test.
package providers

import (
	"bufio"
	_ "embed"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/freeport"
)

//go:embed directory.ldif
var entries []byte

// The parts of the directory. The password of each person is its uid, twice: adaada.
const (
	People = "ou=people,dc=warren,dc=test"
	Groups = "ou=groups,dc=warren,dc=test"
)

// A Directory is a slapd with the entries of directory.ldif.
type Directory struct {
	Port, TLSPort string // on 127.0.0.1; the first offers StartTLS, the second is on 127.0.0.2 too

	// Binds and Searches count the operations in slapd's log. They may lag behind the answers.
	Binds, Searches atomic.Int64

	t    testing.TB
	conf string
	stop func()
}

// Certificate returns the path of a file in testdata/tls.
func Certificate(name string) string {
	dir, _ := os.Getwd()
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "testdata", "tls")); err == nil {
			break
		}
	}
	return filepath.Join(dir, "testdata", "tls", name)
}

// StartDirectory starts slapd, or skips the test unless that is installed as on Debian.
func StartDirectory(t testing.TB) *Directory {
	t.Helper()
	if testing.Short() {
		t.Skip("starts slapd")
	}
	if _, err := os.Stat("/usr/sbin/slapd"); err != nil || runtime.GOOS != "linux" {
		t.Skip("needs OpenLDAP on Linux: apt-get install slapd")
	}
	dir := t.TempDir()
	d := &Directory{t: t, conf: filepath.Join(dir, "slapd.conf")}
	_, d.Port, _ = net.SplitHostPort(freeport.Addr())
	_, d.TLSPort, _ = net.SplitHostPort(freeport.Addr())
	conf := fmt.Sprintf(`include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/inetorgperson.schema
moduleload /usr/lib/ldap/back_mdb
TLSCertificateFile %s
TLSCertificateKeyFile %s
allow bind_anon_dn bind_anon_cred
database mdb
dbnosync
suffix dc=warren,dc=test
rootdn cn=root,dc=warren,dc=test
rootpw root
directory %s
access to attrs=userPassword by * auth
access to dn.exact=cn=owners,ou=groups,dc=warren,dc=test by dn.exact=uid=eve,ou=people,dc=warren,dc=test disclose
  by * read
access to * by * read
`, Certificate("server_cert.pem"), Certificate("server_key.pem"), dir)
	if err := os.WriteFile(d.conf, []byte(conf), 0o600); err != nil {
		t.Fatal(err)
	}
	add := exec.Command("/usr/sbin/slapadd", "-f", d.conf)
	add.Stdin = strings.NewReader(string(entries))
	if out, err := add.CombinedOutput(); err != nil {
		t.Fatalf("slapadd: %v\n%s", err, out)
	}
	d.Start()
	t.Cleanup(d.Stop)
	return d
}

// Start starts the directory again after Stop.
func (d *Directory) Start() {
	d.t.Helper()
	cmd := exec.Command("/usr/sbin/slapd", "-f", d.conf, "-d", "stats",
		"-h", "ldap://127.0.0.1:"+d.Port+" ldaps://127.0.0.2:"+d.TLSPort+" ldaps://127.0.0.1:"+d.TLSPort)
	log, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		d.t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() { // ends with slapd
		defer close(ended)
		for lines := bufio.NewScanner(log); lines.Scan(); {
			if line := lines.Text(); strings.Contains(line, " BIND dn=") && strings.Contains(line, " method=") {
				d.Binds.Add(1)
			} else if strings.Contains(line, " SRCH base=") {
				d.Searches.Add(1)
			}
		}
	}()
	d.stop = func() {
		cmd.Process.Kill()
		<-ended
		cmd.Wait()
	}
	for {
		if c, err := net.Dial("tcp", "127.0.0.1:"+d.TLSPort); err == nil {
			c.Close()
			return
		}
		select {
		case <-ended:
			d.t.Fatal("slapd has not started")
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// Stop kills the directory, if it runs.
func (d *Directory) Stop() {
	if d.stop != nil {
		d.stop()
		d.stop = nil
	}
}

// Settings returns the lines of a rabbitmq.conf with which a broker finds the directory and its people.
func (d *Directory) Settings() string {
	return "auth_ldap.servers.1 = 127.0.0.1\nauth_ldap.port = " + d.Port + "\nauth_ldap.timeout = infinity\n" +
		"auth_ldap.user_dn_pattern = uid=${username}," + People + "\nauth_ldap.group_lookup_base = " + Groups + "\n"
}
