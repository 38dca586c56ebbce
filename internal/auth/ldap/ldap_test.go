package ldap

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/go-ldap/ldap/v3"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/test/providers"
)

var places = strings.NewReplacer("PEOPLE", providers.People, "GROUPS", providers.Groups)

// open returns a back end for d. Each of the settings is a line without the prefix auth_ldap.
func open(t *testing.T, d *providers.Directory, settings ...string) *Backend {
	t.Helper()
	text := "auth_backends.1 = ldap\n" + d.Settings()
	for _, line := range settings {
		text += "auth_ldap." + places.Replace(line) + "\n"
	}
	c, _ := providers.Load(t, text)
	b, err := Open(c.Backends.LDAP, new(auth.Providers))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b
}

// login returns "as NAME [TAGS]", or the outcome and the reason. The password "-" stands for a verified name.
func login(t *testing.T, b *Backend, name, password string) string {
	a, v := b.Login(t.Context(), auth.Credentials{Name: name, Password: password, Verified: password == "-"})
	if a == nil {
		return v.Outcome.String() + ": " + v.Reason
	}
	return "as " + a.Name + " [" + strings.Join(a.Tags, " ") + "]"
}

func TestLogin(t *testing.T) {
	d := providers.StartDirectory(t)
	const odd = "o, (a.b)*"
	by := func(attribute string, more ...string) []string {
		return append([]string{"user_dn_pattern = ${username}", "dn_lookup_base = PEOPLE",
			"dn_lookup_attribute = " + attribute, "dn_lookup_bind = anon"}, more...)
	}
	service := func(key, password string) []string {
		return []string{key + ".user_dn = uid=eve,PEOPLE", key + ".password = " + password}
	}
	tags := `queries.tags = [{a, {in_group_nested, "cn=admins,GROUPS"}}, {b, {in_group, "cn=shop,GROUPS"}}, ` +
		`{c, {for, []}}]`
	ca := "ssl_options.cacertfile = " + providers.Certificate("ca_cert.pem")
	ldaps := func(more ...string) []string { return append(more, "use_ssl = true", "port = "+d.TLSPort) }
	for _, tt := range []struct {
		settings             []string
		name, password, want string
	}{
		{[]string{tags}, "ada", "adaada", "as ada [a b]"},
		{[]string{tags}, "bob", "bobbob", "as bob [b]"},
		{nil, " ADA ", "adaada", "as ada []"},
		{nil, "ada", "ada", "denied: user 'ada' - the directory refuses the bind as \"uid=ada,"},
		{nil, "ada", "", "the password is empty"}, // this slapd would accept it
		{nil, "", "x", "denied"},
		{[]string{"user_dn_pattern = ''"}, "ada", "x", "the name for the bind is empty"}, // this one too
		{nil, "ada\x00", "adaada", "not one that a directory can have"},
		{nil, strings.Repeat("a", 2000), "x", "not one that a directory can have"},

		// Characters that mean something in a DN or a filter stand for themselves.
		{[]string{tags}, odd, odd + odd, "as " + odd + " [b]"},
		{nil, "gus,ou=guests", "gusgus", "denied"},
		{by("uid"), odd, odd + odd, "as " + odd},
		{by("uid"), "ad*", "adaada", "no entry below"},

		{by("uid"), "gus", "gusgus", "as gus"},
		{by("mail"), "ada@WARREN.test", "adaada", "as Ada@warren.test"},
		{by("mail", "user_dn_pattern = ${username}@warren.test"), "BOB", "bobbob", "as bob"},
		{by("uid", "user_dn_pattern = ${ad_user}"), `CORP\bob`, "bobbob", `as CORP\bob`},
		{by("roomNumber"), "7", "bobbob", "2 entries have this roomNumber"},
		{by("uid"), "ada", "wrong", "denied"},
		{by("uid", "dn_lookup_bind = as_user", "user_bind_pattern = uid=${username},PEOPLE", tags), "Bob", "bobbob",
			"as bob [b]"},
		{append(by("uid", "dn_lookup_bind = as_user"), service("dn_lookup_bind", "eveeve")...), "ada", "adaada",
			"as ada"},
		{append(by("uid", "dn_lookup_bind = as_user"), service("dn_lookup_bind", "old")...), "ada", "adaada",
			"failed: user 'ada' - the directory refuses the bind as \"uid=eve,"},
		{append(service("other_bind", "old"), tags), "ada", "adaada", "failed"},

		{nil, "ada", "-", "auth_ldap.other_bind must be anon or a service account"},
		{append(service("other_bind", "eveeve"), tags), "ada", "-", "as ada [a b]"},
		{[]string{"other_bind = anon"}, "nobody", "-", "the directory has no such entry"},
		{[]string{"other_bind = anon", "user_dn_pattern = ${username}"}, "UID=ada," + providers.People, "-",
			"as UID=ada,"},

		{[]string{"use_starttls = true", ca}, "ada", "adaada", "as ada"},
		{[]string{"use_starttls = true"}, "ada", "adaada", "unknown authority"},
		{ldaps(ca), "ada", "adaada", "as ada"},
		{ldaps(), "ada", "adaada", "unknown authority"},
		{ldaps(ca, "ssl_options.sni = other.test"), "ada", "adaada", "not other.test"},
		{ldaps(ca, "servers.1 = 127.0.0.2"), "ada", "adaada", "not 127.0.0.2"},
		{ldaps(ca, "servers.1 = 127.0.0.2", "ssl_options.sni = none"), "ada", "adaada", "not 127.0.0.2"},
		{ldaps(ca, "servers.1 = 127.0.0.2", "ssl_options.sni = disable"), "ada", "adaada", "as ada"},
		{ldaps("ssl_options.sni = disable"), "ada", "adaada", "unknown authority"},
		{ldaps("ssl_options.verify = verify_none"), "ada", "adaada", "as ada"},
	} {
		if got := login(t, open(t, d, tt.settings...), tt.name, tt.password); !strings.Contains(got, tt.want) {
			t.Errorf("%.30q with %q: %s\nwant %s", tt.name, tt.settings, got, tt.want)
		}
	}
}

func account(t *testing.T, b *Backend, name string) *auth.Account {
	t.Helper()
	a, v := b.Login(t.Context(), auth.Credentials{Name: name, Password: name + name})
	if a == nil {
		t.Fatal(v)
	}
	return a
}

func reads(t *testing.T, a *auth.Account, queue string) auth.Verdict {
	return a.Rights.Check(t.Context(), auth.Question{Kind: auth.Queue, Op: auth.Read, Vhost: "shop", Name: queue})
}

func TestQueries(t *testing.T) {
	d := providers.StartDirectory(t)
	for _, tt := range []struct{ query, user, queue, want string }{
		{`{in_group, "cn=${vhost},GROUPS"}`, "bob", "q", "allowed: the user is in the group 'cn=shop,GROUPS'"},
		{`{in_group, "cn=${vhost},GROUPS"}`, "eve", "q", "denied: the user is not in the group 'cn=shop,GROUPS'"},
		{`{in_group, "cn=${name},GROUPS"}`, "eve", "night,ou=deep",
			`denied: the group 'cn=night\,ou=deep,GROUPS' does not`},
		{`{in_group, "cn=owners,GROUPS", "uniqueMember"}`, "bob", "q", "allowed"},
		{`{in_group, "cn=owners,GROUPS", "uniqueMember"}`, "eve", "q", "denied: the directory refuses the query"},
		{`{in_group, "cn=admins,GROUPS"}`, "ada", "q", "denied"},
		{`{in_group_nested, "CN=Admins, GROUPS"}`, "ada", "q", "allowed"},
		{`{in_group_nested, "cn=shop,GROUPS"}`, "eve", "q", "denied"}, // after a ring of groups
		{`{in_group_nested, "cn=operators,GROUPS", "member", subtree}`, "eve", "q", "allowed"},
		{`{in_group_nested, "cn=operators,GROUPS", "member", one_level}`, "eve", "q", "denied"},
		{`{'not', {in_group, "cn=shop,GROUPS"}}`, "eve", "q", "allowed"},
		{`{'not', {in_group, "cn=baned,GROUPS"}}`, "eve", "q", "denied: the group 'cn=baned,GROUPS' does not exist"},
		{`{'not', {in_group_nested, "cn=shop,GROUPS"}}`, "eve", "q", "allowed"},
		{`{'not', {in_group_nested, "cn=baned,GROUPS"}}`, "eve", "q", "denied"},
		{`{exists, "cn=${name},GROUPS"}`, "eve", "shop", "allowed"},
		{`{exists, "${name}"}`, "eve", "no DN", "denied: the entry 'no DN' does not exist"},
		{`{'or', [{exists, "cn=no,GROUPS"}, {constant, false}]}`, "eve", "q",
			"denied: the entry 'cn=no,GROUPS' does not " +
				"exist, and the query is {constant, false}"},
		{`{'and', [{constant, true}, {'not', {exists, "cn=no,GROUPS"}}]}`, "eve", "q", "allowed"},
		{`{equals, {attribute, "${user_dn}", "Description"}, "${name}"}`, "ada", "invoices", "allowed"},
		{`{equals, {attribute, "${user_dn}", "description"}, "${name}"}`, "bob", "", "denied: the missing description"},
		{`{match, "${name}", {attribute, "${user_dn}", "departmentNumber"}}`, "ada", "eu-1", "allowed"},
		{`{match, "${name}", "^${username}-"}`, "ada", "ada-1", "allowed"},
		{`{match, "${name}", "^${username}-"}`, "o, (a.b)*", "o, (a.b)*-1", "allowed"},
		{`{match, "${name}", "^${username}-"}`, "o, (a.b)*", "o, -1", "denied"},
		{`{'not', {match, "${name}", "^(a+)+$|secret"}}`, "ada", strings.Repeat("a", 40) + "-secret", "denied"},
		{`{equals, "${name}", "ada"}`, "ada", "${username}", "denied"},
		{`{for, [{permission, write, {constant, false}}, {vhost, <<"shop">>, {constant, true}}]}`, "eve", "q",
			"allowed"},
		{`{'not', {for, [{resource, exchange, {constant, true}}]}}`, "eve", "q", "denied: no case"},
		{`{'or', [{for, []}, {for, [{resource, queue, {constant, true}}]}]}`, "eve", "q", "allowed"},
		{`{'or', [{'and', [{for, []}]}, {'not', {for, []}}, {constant, true}]}`, "eve", "q", "allowed"},
		{`{'or', [{for, []}, {constant, false}]}`, "eve", "q", "denied: no case"},
		{`{'and', [{for, []}, {constant, true}]}`, "eve", "q", "denied: no case"},
		{`{'not', {'or', [{for, []}, {constant, false}]}}`, "eve", "q", "denied: no case"},
		{`{'not', {'or', [{in_group, "cn=baned,GROUPS"}, {constant, false}]}}`, "eve", "q", "denied: the group"},
	} {
		v := reads(t, account(t, open(t, d, "queries.resource_access = "+tt.query), tt.user), tt.queue)
		if got := v.Outcome.String() + ": " + v.Reason; !strings.HasPrefix(got, places.Replace(tt.want)) {
			t.Errorf("%s for %s and %s: %s\nwant %s", tt.query, tt.user, tt.queue, got, tt.want)
		}
	}
}

func TestOutage(t *testing.T) {
	d := providers.StartDirectory(t)
	b := open(t, d, `queries.resource_access = {in_group, "cn=shop,GROUPS"}`)
	ada := account(t, b, "ada")
	d.Stop()
	if got := login(t, b, "ada", "adaada"); !strings.HasPrefix(got, "failed") {
		t.Errorf("login: %s", got)
	}
	vhost := ada.Rights.Check(t.Context(), auth.Question{Kind: auth.Vhost})
	if queue := reads(t, ada, "q"); vhost.Outcome != auth.Allowed || queue.Outcome != auth.Failed {
		t.Errorf("a constant query: %v; another one: %v", vhost, queue)
	}
	for range 2 { // the second time the pool has a connection that is dead
		d.Start()
		if v := reads(t, ada, "q"); v.Outcome != auth.Allowed {
			t.Errorf("after a restart: %v", v)
		}
		d.Stop()
	}
}

// TestAllServersFail checks that one server's fault does not hide another's, such as a wrong certificate.
func TestAllServersFail(t *testing.T) {
	d := providers.StartDirectory(t)
	got := login(t, open(t, d, "servers.2 = 127.0.0.2", "use_starttls = true"), "ada", "adaada")
	if !strings.Contains(got, "certificate") || !strings.Contains(got, "; 127.0.0.2: ") {
		t.Error(got)
	}
}

// TestSilentServer has a first server that accepts connections and never answers.
func TestSilentServer(t *testing.T) {
	d := providers.StartDirectory(t)
	silent, err := net.Listen("tcp", "127.0.0.2:"+d.Port)
	if err != nil {
		t.Skip("needs the loopback address 127.0.0.2:", err)
	}
	defer silent.Close()
	for _, tls := range []string{"use_ssl = false", "use_ssl = true", "use_starttls = true"} {
		b := open(t, d, "servers.1 = 127.0.0.2", "timeout = 20", tls)
		if got := login(t, b, "ada", "adaada"); !strings.HasSuffix(got, "no answer in time") {
			t.Errorf("%s: %s", tls, got)
		}
	}
	b := open(t, d, "servers.1 = 127.0.0.3", "servers.2 = 127.0.0.2", "timeout = 20", "use_ssl = true")
	if got := login(t, b, "ada", "adaada"); !strings.Contains(got, "127.0.0.3: ") {
		t.Errorf("the last server's timeout hides the fault of the first: %s", got)
	}
	b = open(t, d, "servers.1 = 127.0.0.2", "servers.2 = 127.0.0.1", "timeout = 300")
	for login(t, b, "ada", "adaada") != "as ada []" { // on a busy machine the second may be too slow too
	}
	if b.pool.first.Load() != 1 {
		t.Error("the next login would wait for the silent server again")
	}
}

// TestChangedPassword checks that the old password is tried only once, because directories lock accounts.
func TestChangedPassword(t *testing.T) {
	d := providers.StartDirectory(t)
	b := open(t, d, `queries.resource_access = {in_group, "cn=shop,GROUPS"}`)
	ada := account(t, b, "ada")
	root, err := ldap.DialURL("ldap://127.0.0.1:" + d.Port)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	root.Bind("cn=root,dc=warren,dc=test", "root")
	if _, err := root.PasswordModify(ldap.NewPasswordModifyRequest("uid=ada,"+providers.People, "",
		"new")); err != nil {
		t.Fatal(err)
	}
	first := reads(t, ada, "q")
	d.Stop()
	if second := reads(t, ada, "q"); first.Outcome != auth.Denied || second != first {
		t.Errorf("%v, then %v", first, second)
	}
}

func TestIdleConnectionEnds(t *testing.T) {
	b := open(t, providers.StartDirectory(t), "idle_timeout = 1")
	var used *conn
	if err := b.pool.use(t.Context(), func(c *conn) error { used = c; return nil }); err != nil {
		t.Fatal(err)
	}
	for late := time.Now().Add(3 * time.Minute); !used.ldap.IsClosing(); time.Sleep(time.Millisecond) {
		if time.Now().After(late) {
			t.Fatal("the connection stays open")
		}
	}
	account(t, b, "ada")
}
