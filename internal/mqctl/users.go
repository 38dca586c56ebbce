package mqctl

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var userVerbs = []verb{
	{name: "add_user", tools: ctl, group: "Users", args: "<username> [<password>]",
		about: "Creates a user without permissions",
		more: `If no password is given, it is read from standard input; an empty password disables password logins.
New users need permissions. 'mqctl user add' gives them by a role, and this by patterns:

    $ mqctl add_user ann s3cret
    $ mqctl set_permissions ann '.*' '.*' '.*'`,
		run: addUser},
	{name: "delete_user", tools: ctl, group: "Users", args: "<username>",
		about: "Deletes a user and its permissions; succeeds even if the user does not exist",
		run: func(c *call) error {
			c.say(`Deleting user "%s" ...`, c.args[0])
			return unlessGone(c.api.Delete(c, path("users", c.args[0])))
		}},
	{name: "change_password", tools: ctl, group: "Users", args: "<username> [<password>]",
		about: "Changes a user's password",
		more:  "If no password is given, it is read from standard input.",
		run: func(c *call) error {
			c.say(`Changing password for user "%s" ...`, c.args[0])
			return c.changeUser(func(u object) error {
				password, err := c.password()
				setPassword(u, password)
				return err
			})
		}},
	{name: "clear_password", tools: ctl, group: "Users", args: "<username>",
		about: "Removes a user's password, which disables password logins",
		run: func(c *call) error {
			c.say(`Clearing password for user "%s" ...`, c.args[0])
			return c.changeUser(func(u object) error { setPassword(u, ""); return nil })
		}},
	{name: "set_user_tags", tools: ctl, group: "Users", args: "<username> [<tag>] ...",
		about: "Replaces a user's tags",
		more: `
The tags management, policymaker, monitoring and administrator grant access to the management API. The tag impersonator
allows publishing with other users' names. Without tags in the command, all are removed.`,
		run: func(c *call) error {
			tags := c.args[1:]
			c.say(`Setting tags for user "%s" to [%s] ...`, c.args[0], strings.Join(tags, ", "))
			return c.changeUser(func(u object) error { u["tags"] = strings.Join(tags, ","); return nil })
		}},
	{name: "list_users", tools: ctl | diagnostics, group: "Users", about: "Lists users with their tags",
		run: func(c *call) error {
			c.say("Listing users ...")
			users, err := get[[]object](c, "/users")
			if err != nil {
				return err
			}
			tags := func(o object) any { return tagsOf(o["tags"]) }
			return c.list([]column{{"user", from("name")}, {"tags", tags}}, users)
		}},
	{name: "hash_password", tools: ctl, group: "Users", args: "<password>",
		about: "Prints a password hash for definitions files",
		run: func(c *call) error {
			c.say("Will hash password ...")
			o, err := get[object](c, path("auth", "hash_password", c.args[0]))
			if err == nil {
				c.print("%s", text(o, "ok"))
			}
			return err
		}},
}

// from returns a column for a member with another name.
func from(name string) func(object) any { return func(o object) any { return member(o, name) } }

// tagsOf parses tags. Older nodes send them as one string with commas.
func tagsOf(v any) atoms {
	out := atoms{}
	switch v := v.(type) {
	case string:
		out = strings.FieldsFunc(v, func(r rune) bool { return r == ',' })
	case []any:
		for _, t := range v {
			out = append(out, fmt.Sprint(t))
		}
	}
	return out
}

// user translates the error for a missing user to the text of RabbitMQ's tools.
func (c *call) user(err error) error {
	if client.Refused(err) == http.StatusNotFound {
		return failed(exitNoUser, `User "%s" does not exist`, c.args[0])
	}
	return err
}

func addUser(c *call) error {
	if err := c.createUser(); err != nil {
		return err
	}
	c.say("Done. Don't forget to grant the user permissions to some virtual hosts! "+
		"See '%s help set_permissions' to learn more.", c.program)
	return nil
}

// createUser creates the user in the first argument, without tags and permissions.
func (c *call) createUser() error {
	name := c.args[0]
	c.say(`Adding user "%s" ...`, name)
	password, err := c.password()
	if err != nil {
		return err
	}
	if ok, err := c.exists(path("users", name)); err != nil {
		return err
	} else if ok {
		return failed(exitSoftware, `User "%s" already exists`, name)
	}
	u := object{"tags": ""}
	setPassword(u, password)
	return c.api.Put(c, path("users", name), u)
}

// changeUser applies change to a user and preserves everything else.
func (c *call) changeUser(change func(object) error) error {
	u, err := get[object](c, path("users", c.args[0]))
	if err != nil {
		return c.user(err)
	}
	put := object{
		"password_hash":     u["password_hash"],
		"hashing_algorithm": u["hashing_algorithm"],
		"tags":              strings.Join(tagsOf(u["tags"]), ","),
	}
	if err := change(put); err != nil {
		return err
	}
	return c.api.Put(c, path("users", c.args[0]), put)
}

func setPassword(u object, password string) {
	delete(u, "hashing_algorithm")
	delete(u, "password_hash")
	if password == "" {
		u["password_hash"] = "" // disables login by password
		return
	}
	u["password"] = password
}

// password returns the second argument, or a line of standard input.
func (c *call) password() (string, error) {
	if len(c.args) > 1 {
		return c.args[1], nil
	}
	fmt.Fprint(c.out, "Password: ")
	s, err := readSecret(c.in)
	fmt.Fprintln(c.out)
	if err != nil {
		return "", failed(exitData, "Password is not provided via argument or stdin")
	}
	return s, nil
}

// asJSON parses an argument that must be JSON.
func asJSON(s string) (any, error) {
	d := json.NewDecoder(strings.NewReader(s))
	d.UseNumber()
	var v any
	err := d.Decode(&v)
	if err == nil && d.More() {
		err = errors.New("unexpected text after the value")
	}
	if err != nil {
		return nil, failed(exitUnavailable, "JSON decoding error. Reason: %s", err)
	}
	return v, nil
}
