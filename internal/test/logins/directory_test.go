package logins

import (
	"crypto/tls"
	"flag"
	"fmt"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/providers"
)

var crowd = flag.Int("crowd", 150, "number of connections that log in at once")

// queries makes the group admins administrators, opens / to the group shop, and gives users the names that begin with
// their own.
const queries = `auth_ldap.queries.tags = '''
  [{administrator, {in_group_nested, "cn=admins,` + providers.Groups + `"}}, {management, {constant, true}}]
'''
auth_ldap.queries.vhost_access = {in_group, "cn=shop,` + providers.Groups + `"}
auth_ldap.queries.resource_access = '''
  {'or', [{match, "${name}", "^${username}-"}, {in_group, "cn=${name},` + providers.Groups + `"}]}
'''
`

const refusedLogin = "403 username or password not allowed" // the client's words

func TestDirectory(t *testing.T) {
	t.Parallel()
	d := providers.StartDirectory(t)
	b := start(t, "auth_backends.1 = ldap\nauth_backends.2 = internal\n"+d.Settings()+queries)
	bob := b.connect("BOB", "bobbob")
	b.want(declare(bob, "bob-1"), "<done>")
	b.want(declare(bob, "owners"),
		"403 ACCESS_REFUSED - configure access to queue 'owners' in vhost '/' refused for user 'bob'")
	_, err := b.dial("eve", "eveeve")
	b.want(outcome(err), "530 NOT_ALLOWED - access to vhost '/' refused for user 'eve'")
	_, err = b.dial("bob", "mistyped")
	b.want(outcome(err), refusedLogin)
	b.want(b.log("warren"), `ldap: user 'bob' - the directory refuses the bind as "...": Invalid Credentials`,
		"; internal: user 'bob' - invalid credentials", "the user is not in the group 'cn=shop,")

	ada := password("ada", "adaada")
	b.want(b.call(nil, ada, "GET whoami"),
		`{"name":"ada","tags":["administrator","management"],"is_internal_user":false}`)
	b.want(b.call(nil, password("eve", "eveeve"), "GET queues/%2F?columns=name"), `[{"name":"bob-1"}]`)
	b.want(b.call(nil, ada, `POST warren/explain/access/%2F {"username":"bob","name":"ada-1","type":"queue"}`),
		`"authz":"ldap"`, `"connection":"127.0.0.1:`, `{"request":"read access to queue 'ada-1' in vhost '/'",`+
			`"outcome":"denied","reason":"'ada-1' does not match '^bob-', and the group 'cn=ada-1,`)
	b.want(b.call(nil, ada, `POST warren/authenticate {"username":"bob","password":"bobbob"}`),
		"no tag administrator: the user is not in the group 'cn=admins,")
	b.want(b.call(nil, ada, `PUT parameters/shovel/%2F/s {"value":{"src-uri":"amqp://bob:bobbob@","src-queue":"bob-1",`+
		`"dest-uri":"amqp://","dest-queue":"moved"}}`), "201")
	b.until(`"running"`, func() string { return b.call(nil, guest, "GET shovels") })
	b.want(b.call(nil, ada, `POST warren/check/shovel/%2F {"value":{"src-uri":"amqp://eve:mistyped@","src-queue":"q",`+
		`"dest-uri":"amqp://","dest-queue":"moved"}}`), `its login was refused: the log has the reason"`)
	b.want(b.log("warren"), `login of a link refused user=eve reason="ldap: user 'eve' - the directory refuses`)

	d.Stop()
	_, err = b.dial("bob", "bobbob")
	b.want(outcome(err), refusedLogin)
	b.connect("guest", "guest")
	b.want(declare(bob, "bob-1"), "<done>")
	b.want(declare(bob, "shop"), "refused for user 'bob', the directory did not answer")
	b.want(b.read(http.Get("http://"+b.prom+"/metrics")), `warren_auth_provider_up{provider="ldap"} 0`,
		`warren_auth_checks_total{backend="ldap",outcome="failed"} `)
	d.Start()
	b.want(declare(bob, "shop"), "<done>")
	b.want(b.log("warren"), "login provider failing provider=ldap", "login provider available again provider=ldap")
	b.want(b.log("audit"), "audit: done action=queue.created user=bob connection=",
		`action="PUT /api/parameters/shovel/%2F/s" user=ada peer=127.0.0.1:`)
	b.keeps("adaada", "bobbob", "eveeve", "mistyped")
}

// TestLogoutDuringOutage checks that an outage neither ends a session nor keeps its user from ending it.
func TestLogoutDuringOutage(t *testing.T) {
	t.Parallel()
	d := providers.StartDirectory(t)
	b := start(t, "auth_backends.1 = ldap\nauth_backends.2 = internal\n"+d.Settings()+queries)
	stays, leaves, copied := browser(t), browser(t), browser(t)
	b.want(b.call(stays, password("ada", "adaada"), "POST session"), "200")
	b.want(b.call(leaves, password("bob", "bobbob"), "POST session"), "200")
	home, _ := url.Parse(b.url)
	copied.Jar.SetCookies(home, leaves.Jar.Cookies(home))
	d.Stop()
	b.want(b.call(stays, page, "GET whoami"), "503", "The login provider does not answer")
	b.want(b.call(leaves, page, "DELETE session"), "204")
	d.Start()
	b.want(b.call(stays, page, "GET whoami"), `"name":"ada"`)
	b.want(b.call(copied, page, "GET whoami"), "401")
	b.want(b.log("audit"), `audit: done action="web logout" user=bob`)
}

// TestCrowd has many connections of two users log in at once, behind the cache.
func TestCrowd(t *testing.T) {
	t.Parallel()
	d := providers.StartDirectory(t)
	b := start(t, "auth_backends.1 = cache\nauth_cache.cached_backend = ldap\nauth_cache.cache_ttl = 1h\n"+d.Settings()+
		`auth_ldap.queries.vhost_access = {in_group, "cn=shop,`+providers.Groups+`"}`)
	var all sync.WaitGroup
	began := time.Now()
	for i := range *crowd {
		name := []string{"ada", "bob"}[i%2]
		all.Go(func() {
			if _, err := b.dial(name, name+name); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	took := time.Since(began)
	d.Stop()
	b.connect("ada", "adaada")
	// For each user: a bind and the entry for the login, a bind and the group for the vhost.
	binds, searches := d.Binds.Load(), d.Searches.Load()
	t.Logf("%d logins in %v: %d binds, %d searches", *crowd, took, binds, searches)
	if binds > 4 || searches != 4 {
		t.Error("want at most 4 binds, and 4 searches")
	}
}

// TestSilentDirectory checks that a directory that never answers leaves the next back end's users their whole time for
// the handshake, and is soon not asked any more.
func TestSilentDirectory(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	b := start(t, fmt.Sprintf("auth_backends.1 = ldap\nauth_backends.2 = internal\nauth_ldap.servers.1 = 127.0.0.1\n"+
		"auth_ldap.port = %d\nauth_ldap.timeout = 4000\nhandshake_timeout = 3500\n", silent.Addr().(*net.TCPAddr).Port))
	var all sync.WaitGroup
	for range 3 {
		all.Go(func() {
			_, err := b.dial("guest", "guest")
			b.want(outcome(err), "<done>")
		})
	}
	all.Wait()
	b.want(b.call(nil, guest, `POST warren/authenticate {"username":"guest","password":"guest"}`), "not asked")
}

// TestGuessing checks that other spellings of a name, which a directory takes for the same, give no further attempts.
func TestGuessing(t *testing.T) {
	t.Parallel()
	b := start(t, "")
	for spaces := range 40 {
		name := []string{"ada", "ADA"}[spaces%2] + strings.Repeat(" ", spaces)
		if strings.HasPrefix(b.call(nil, password(name, "guess"), "GET whoami"), "429") {
			return
		}
	}
	t.Error("the attempts are not slowed down")
}

// TestGuessingBetweenLogins checks that only a user's own password ends the count of wrong ones.
func TestGuessingBetweenLogins(t *testing.T) {
	t.Parallel()
	i := providers.StartIssuer(t)
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, map[bool]string{true: "allow", false: "deny"}[r.PostFormValue("password") == "namesake"])
	}))
	defer service.Close()
	b := start(t, tokensFirst+i.Settings()+"auth_backends.3 = http\nauth_http.user_path = "+service.URL+"\n")
	for _, name := range []string{"ann", "bob", "Bob", "cy"} {
		b.want(b.call(nil, guest, "PUT users/"+name+` {"password":"`+name+`","tags":""}`), "201")
	}
	for _, tt := range []struct {
		name    string
		between credential
		slowed  bool
	}{
		{"ann", password("ann", "ann"), false},
		{"bob", password("Bob", "Bob"), true},
		{"cy", password("cy", "namesake"), true},
		{"dan", password("dan", i.Token(nil)), true},
	} {
		slowed := false
		for try := 0; try < 40 && !slowed; try++ {
			slowed = strings.HasPrefix(b.call(nil, password(tt.name, "guess"), "GET whoami"), "429")
			b.call(nil, tt.between, "GET whoami")
		}
		if slowed != tt.slowed {
			t.Errorf("guesses for %s are slowed down: %v", tt.name, slowed)
		}
	}
}

// TestSilentServiceHoldsNoLock has a conditional change wait for the HTTP service, while another user makes one.
func TestSilentServiceHoldsNoLock(t *testing.T) {
	t.Parallel()
	asked, answer := make(chan struct{}), make(chan struct{})
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.PostFormValue("vhost") == "other" {
			close(asked)
			<-answer
		}
		fmt.Fprint(w, "allow")
		if r.PostForm.Has("password") {
			fmt.Fprint(w, " policymaker")
		}
	}))
	defer service.Close()
	b := start(t, "auth_backends.1 = internal\nauth_backends.2 = http\nauth_http.request_timeout = infinity\n"+
		"auth_http.user_path = "+service.URL+"\nauth_http.vhost_path = "+service.URL+"\n")
	b.want(b.call(nil, guest, "PUT vhosts/other"), "201")
	ifNew := func(with credential) credential {
		return func(r *http.Request) {
			with(r)
			r.Header.Set("If-None-Match", "*")
		}
	}
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer close(answer)
	waiting.Go(func() { // it is refused if the other change takes until the question is given up
		b.want(b.call(nil, ifNew(password("zoe", "z")), `PUT parameters/federation-upstream/%2F/u `+
			`{"value":{"uri":"amqp:///other"}}`), "201")
	})
	<-asked
	b.want(b.call(nil, ifNew(guest), `PUT global-parameters/p {"value":1}`), "201")
}

// TestAuditOfItsOwnEnd checks that the audit log cannot be switched off without a trace.
func TestAuditOfItsOwnEnd(t *testing.T) {
	t.Parallel()
	b := start(t, "")
	b.want(b.call(nil, guest, `PUT warren/log-level {"level":"error"}`), "204")
	b.want(b.log("audit"), `action="log level error" user=guest`)
}

func TestCertificate(t *testing.T) {
	t.Parallel()
	asked := make(chan string, 10)
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.ParseForm()
		asked <- r.PostForm.Encode()
		fmt.Fprintln(w, "allow")
	}))
	defer service.Close()
	b := start(t, "auth_backends.1 = http\nauth_mechanisms.1 = EXTERNAL\nssl_cert_login_from = common_name\n"+
		"auth_http.user_path = "+service.URL+"\nauth_http.vhost_path = "+service.URL+"\n")
	cert, err := tls.LoadX509KeyPair(providers.Certificate("client_cert.pem"), providers.Certificate("client_key.pem"))
	b.must(err)
	_, err = amqp.DialTLS_ExternalAuth("amqps://"+b.tls, &tls.Config{InsecureSkipVerify: true})
	b.want(outcome(err), refusedLogin)
	c, err := amqp.DialTLS_ExternalAuth("amqps://"+b.tls,
		&tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{cert}})
	b.must(err)
	defer c.Close()
	name := "username=" + cert.Leaf.Subject.CommonName
	b.want(<-asked+" "+<-asked, name+" ip=127.0.0.1&tags=&"+name+"&vhost=%2F")
}

// TestCluster has a user of the directory at a cluster whose second node has no TLS, and then replaces the secret.
func TestCluster(t *testing.T) {
	t.Parallel()
	d := providers.StartDirectory(t)
	settings := "auth_backends.1 = ldap\nauth_backends.2 = internal\n" + d.Settings() + queries
	two := startTwo(t, settings, settings+"warren.cluster_tls = none\n")
	a, b := two[0], two[1]
	b.want(declare(b.connect("bob", "bobbob"), "bob-1"), "<done>")
	jar, _ := cookiejar.New(nil)
	browser, bob := &http.Client{Jar: jar}, password("bob", "bobbob")
	a.want(a.call(browser, bob, "POST session"), `"name":"bob"`)
	for _, n := range two { // the browser shares cookies between ports
		n.want(n.call(browser, page, "GET connections?columns=user,node"), `"user":"bob"`, `"node":"n1@test"`)
	}
	a.want(a.call(browser, page, "GET users"), "Not administrator user")
	a.want(a.call(nil, guest, `POST warren/explain/access/%2F {"username":"bob"}`), `"connection":`,
		`"outcome":"allowed"`)
	a.want(a.call(nil, guest, "GET warren/security?columns=node,finding"),
		"the traffic to node n1@test is not encrypted", "the traffic to other nodes is not encrypted")
	b.want(b.call(browser, page, "DELETE session"), "204")

	const next = "the secret that comes next"
	for _, step := range [][2]string{{secret, next}, {next, secret}, {next, "''"}} {
		for _, n := range two {
			text, _ := os.ReadFile(n.conf)
			n.must(os.WriteFile(n.conf, fmt.Appendf(text,
				"warren.cluster_secret = %s\nwarren.cluster_other_secret = %s\n",
				step[0], step[1]), 0o600))
			n.must(n.Reload())
			a.want(a.call(nil, bob, "GET connections?columns=user"), `"user":"bob"`)
		}
	}
	b.must(b.StopApp())
	b.must(b.StartApp())
	a.want(a.call(nil, guest, "PUT vhosts/v"), "201")
	if strings.Contains(b.log("audit"), "vhosts/v") {
		t.Error("a change is in the audit log of a node that was not asked for it")
	}
	a.keeps(secret, next, "bobbob")
}
