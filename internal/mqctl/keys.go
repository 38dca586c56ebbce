package mqctl

import (
	"fmt"
	"net/http"
	"net/url"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var keyVerbs = []verb{
	{name: "key add", group: "Users", args: "<username>",
		about: "Adds an access key, with which clients sign as a user in one vhost",
		more: `
Without --id and --secret both are generated, and the secret is shown only this once. The same id again replaces the
secret. To change keys without a pause, add a second key, switch the clients to it, and delete the first.

    $ mqctl key add shop
    $ mqctl key add shop --vhost sales --id rocket --secret -`,
		flags: []cli.Flag{
			&cli.StringFlag{Name: "id", Usage: "the key's `ID`"},
			&cli.StringFlag{Name: "secret", Usage: "the key's `SECRET`, or - to read it from standard input"},
		},
		run: addKey},
	{name: "key list", group: "Users", args: "[<username>]", about: "Lists access keys, without their secrets",
		run: func(c *call) error {
			keys, err := get[[]object](c, path("warren", "access-keys")+"?"+url.Values{"user": c.args}.Encode())
			if err != nil {
				return err
			}
			return c.list(members("id user vhost decryptable"), keys)
		}},
	{name: "key delete", group: "Users", args: "<id>", about: "Deletes an access key", flags: []cli.Flag{yesFlag},
		run: afterConfirmation(func(c *call) error {
			err := c.api.Delete(c, path("warren", "access-keys", c.args[0]))
			if client.Refused(err) == http.StatusNotFound {
				return failed(exitData, "there is no access key '%s'", c.args[0])
			}
			return err
		})},
}

func addKey(c *call) error {
	secret := c.flags.String("secret")
	if secret == "-" {
		fmt.Fprint(c.err, "Secret: ")
		secret, _ = readSecret(c.in) // it is empty after an error
		fmt.Fprintln(c.err)
	}
	if secret == "" && c.flags.IsSet("secret") {
		return failed(exitData, "the secret is empty; leave out --secret to have one generated")
	}
	var added object
	key := object{"user": c.args[0], "vhost": c.vhost, "id": c.flags.String("id"), "secret": secret}
	if err := c.api.Post(c, path("warren", "access-keys"), key, &added); err != nil {
		return err
	}
	return c.showSheet(added, func(s *sheet) {
		s.fact("Access key", added["id"])
		s.fact("Secret", added["secret"])
		s.fact("User", added["user"])
		s.fact("Vhost", added["vhost"])
		if secret == "" {
			s.fact("Note", "the secret is not shown again")
		}
	})
}
