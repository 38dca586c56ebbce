package mqctl

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var accessVerbs = []verb{
	{name: "authenticate_user", tools: ctl, group: "Users", args: "<username> [<password>]",
		about: "Checks a user's password or token; exits with 65 if no back end accepts it",
		more: `
If no password is given, it is read from standard input. Unless the broker's own users are the only back end, the
output tells what each back end has said.`,
		run: authenticateUser},
	{name: "explain_access", group: "Users", args: "<username> <vhost> [<resource>]",
		about: "Tells which back end allows or refuses a user's access to a vhost, a queue or an exchange, and why",
		more: `
It uses the login of the user's newest connection. If there is none, the back ends are asked by name alone. Tokens and
directories that are read as the user need more: with --ask the password or token is read from standard input.

    $ mqctl explain_access ada shop orders
    $ mqctl explain_access app shop news --routing-key eu.sales --ask < token`,
		flags: []cli.Flag{
			&cli.StringFlag{Name: "type", Usage: "queue or exchange", DefaultText: "the one that exists, or both"},
			&cli.StringFlag{Name: "routing-key", Usage: "also explain this `KEY` of a topic exchange"},
			&cli.BoolFlag{Name: "ask", Usage: "log in with the user's password or token, from standard input"},
		},
		run: explainAccess},
	{name: "check_security", group: "Health checks",
		about: "Lists what is open to attack on all nodes; exits with 69 if there is a warning",
		more: `
It looks for well-known passwords, listeners without TLS, weak ciphers, certificates that end soon, unencrypted links
between nodes, and careless settings of the back ends for logins. Notices are about things that are often intended.`,
		flags: []cli.Flag{
			&cli.UintFlag{Name: "days", Usage: "warn of certificates that end within this `NUMBER` of days", Value: 30},
		},
		run: checkSecurity},
}

func authenticateUser(c *call) error {
	name := c.args[0]
	c.say(`Authenticating user "%s" ...`, name)
	password, err := c.password()
	if err != nil {
		return err
	}
	var login object
	err = c.api.Post(c, "/warren/authenticate", object{"username": name, "password": password}, &login)
	if client.Refused(err) == http.StatusForbidden {
		return failed(exitData, "Error: failed to authenticate user \"%s\"\n%s", name, err)
	} else if err != nil {
		return err
	}
	if steps := objectsOf(login["steps"]); len(steps) > 1 || text(login, "authn") != "internal" {
		for _, s := range steps {
			c.say("%s", strings.Join(screenRow([]any{stepName(s), text(s, "outcome"), text(s, "reason")}), ": "))
		}
		c.say("%s", describeLogin(login))
	}
	c.say("Success")
	return nil
}

func objectsOf(list any) (out []object) {
	items, _ := list.([]any)
	for _, item := range items {
		o, _ := item.(object)
		out = append(out, o)
	}
	return out
}

func stepName(step object) string {
	return strings.TrimSpace(text(step, "backend") + " " + text(step, "role"))
}

func describeLogin(login object) string {
	line := fmt.Sprintf(`User "%s" with tags [%s]; %s decides the permissions`,
		text(login, "user"), strings.Join(tagsOf(login["tags"]), ", "), text(login, "authz"))
	if end := text(login, "expires"); end != "" {
		line += "; the token ends at " + end
	}
	return screenRow([]any{line})[0]
}

func explainAccess(c *call) error {
	name, vhost := c.args[0], c.args[1]
	question := object{"username": name, "type": c.flags.String("type")}
	if len(c.args) > 2 {
		question["name"] = c.args[2]
		if c.args[2] == "" {
			question["name"] = "amq.default"
		}
	}
	if c.flags.IsSet("routing-key") {
		question["routing_key"] = c.flags.String("routing-key")
	}
	if c.flags.Bool("ask") {
		fmt.Fprint(c.err, "Password or token: ")
		secret, err := readSecret(c.in)
		fmt.Fprintln(c.err)
		if err != nil || secret == "" {
			return failed(exitData, "There is no password or token on standard input")
		}
		question["password"] = secret
	}
	if err := c.needVHost(vhost); err != nil {
		return err
	}
	var told object
	if err := c.api.Post(c, "/warren/explain/access"+path(vhost), question, &told); err != nil {
		return err
	}
	var rows [][]any
	for _, s := range objectsOf(told["steps"]) {
		rows = append(rows, []any{"login", stepName(s), text(s, "outcome"), text(s, "reason")})
	}
	for _, check := range objectsOf(told["checks"]) {
		rows = append(rows, []any{text(check, "request"), text(told, "authz"), text(check, "outcome"),
			text(check, "reason")})
	}
	if connection := text(told, "connection"); connection != "" {
		c.say("By the login of connection %s", connection)
	}
	if told["user"] != nil {
		c.say("%s", describeLogin(told))
	}
	err := c.rows([]string{"request", "backend", "outcome", "reason"}, rows)
	switch {
	case err != nil || told["user"] != nil:
		return err
	case question["password"] == nil:
		return failed(exitNoUser, `No back end accepts "%s" by name alone. Try --ask, with a password or token.`, name)
	}
	return failed(exitData, "No back end accepts this password or token.")
}

func checkSecurity(c *call) error {
	c.say("Checking security ...")
	findings, err := get[[]object](c, fmt.Sprint("/warren/security?days=", c.flags.Uint("days")))
	if err != nil {
		return err
	}
	var columns []column
	for _, name := range []string{"severity", "check", "node", "finding", "advice"} {
		columns = append(columns, column{name, from(name)})
	}
	if err := c.list(columns, findings); err != nil {
		return err
	}
	if n := len(slices.DeleteFunc(findings, func(f object) bool { return f["severity"] != "warning" })); n > 0 {
		return failed(exitUnavailable, "the check has found %s; follow the advice", counted(int64(n), "warning"))
	}
	c.say("No warnings")
	return nil
}
