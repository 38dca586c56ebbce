package mqctl

import (
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

// The options that a context stores.
var (
	pathOptions    = []string{"token-file", "cacert", "data"}
	contextOptions = append([]string{"url", "username", "password", "insecure", "vhost"}, pathOptions...)
)

// contexts is the content of the file of contexts.
type contexts struct {
	Current string                       `json:"current,omitempty"`
	Named   map[string]map[string]string `json:"contexts"` // the values of options
}

var contextVerbs = []verb{
	{name: "context add", group: "Tools", args: "<context>", noNode: true,
		about: "Stores the address and the login of a broker under a name",
		more: `
It stores --url or --data, and --username, --password, --token-file, --cacert, --insecure and -p. The file is
mqctl/contexts.json in the user's folder for settings, or the file in MQCTL_CONTEXTS. It has the password as plain text,
and only its owner can read it. Without a stored password, mqctl takes that of MQCTL_PASSWORD.

    $ mqctl context add staging --url https://mq.example.com:15671 --username ann
    $ mqctl --context staging queue list`,
		run: addContext},
	{name: "context use", group: "Tools", args: "[<context>]", noNode: true,
		about: "Chooses the broker for later commands; without a name, the one on this machine",
		more:  "--url, --data, --context and WARREN_DATA_DIR override the choice, and RabbitMQ's programs ignore it.",
		run: func(c *call) error {
			return c.editContexts(func(all *contexts) { all.Current = strings.Join(c.args, "") })
		}},
	{name: "context list", group: "Tools", noNode: true, about: "Lists the contexts", run: listContexts},
	{name: "context delete", group: "Tools", args: "<context>", noNode: true, about: "Forgets a context",
		run: func(c *call) error {
			return c.editContexts(func(all *contexts) {
				delete(all.Named, c.args[0])
				if all.Current == c.args[0] {
					all.Current = ""
				}
			})
		}},
}

// contextsFile returns the path of the file; "" if the user has no home.
func contextsFile(getenv func(string) string) string {
	folder := getenv("XDG_CONFIG_HOME")
	if home := getenv("HOME"); folder == "" && home != "" {
		folder = filepath.Join(home, ".config")
	}
	if folder == "" {
		return getenv("MQCTL_CONTEXTS")
	}
	return cmp.Or(getenv("MQCTL_CONTEXTS"), filepath.Join(folder, "mqctl", "contexts.json"))
}

func readContexts(getenv func(string) string) (all contexts, err error) {
	file := contextsFile(getenv)
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, &all)
	}
	if all.Named == nil {
		all.Named = map[string]map[string]string{}
	}
	// Under another user's HOME, as after su, the file is none of this user's business.
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
		return all, failed(exitData, "the contexts in %s cannot be read: %v", file, err)
	}
	return all, nil
}

func errNoContext(name string) error {
	return failed(exitData, "there is no context '%s'; 'mqctl context list' shows them", name)
}

// editContexts changes the file. Unless the verb adds a context, the one in its argument must exist.
func (c *call) editContexts(edit func(*contexts)) error {
	all, err := readContexts(c.here.Getenv)
	file := contextsFile(c.here.Getenv)
	switch {
	case err != nil:
		return err
	case file == "":
		return failed(exitUsage, "there is no place for contexts: set HOME or MQCTL_CONTEXTS")
	case len(c.args) > 0 && all.Named[c.args[0]] == nil && c.verb.name != "context add":
		return errNoContext(c.args[0])
	}
	edit(&all)
	text, _ := json.MarshalIndent(all, "", "  ") // cannot fail
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	os.Remove(file + ".new") // it would keep its mode
	if err := os.WriteFile(file+".new", append(text, '\n'), 0o600); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}

func addContext(c *call) error {
	if c.flags.IsSet("url") == c.flags.IsSet("data") {
		return c.badArguments(exitUsage, "give either --url or --data")
	}
	if _, err := client.New(client.Options{URL: c.flags.String("url")}); err != nil {
		return failed(exitUsage, "%v", err)
	}
	values := map[string]string{}
	for _, name := range contextOptions {
		// A password in the environment is there to stay out of files.
		if !c.flags.IsSet(name) || name == "password" && c.flags.String(name) == c.here.Getenv("MQCTL_PASSWORD") {
			continue
		}
		values[name] = c.flags.String(name)
		if absolute, err := filepath.Abs(values[name]); err == nil && slices.Contains(pathOptions, name) {
			values[name] = absolute
		}
	}
	return c.editContexts(func(all *contexts) { all.Named[c.args[0]] = values })
}

func listContexts(c *call) error {
	all, err := readContexts(c.here.Getenv)
	if err != nil {
		return err
	}
	var rows [][]any
	for _, name := range slices.Sorted(maps.Keys(all.Named)) {
		v := all.Named[name]
		rows = append(rows,
			[]any{name, name == all.Current, maskedText(cmp.Or(v["url"], v["data"])), v["username"], v["vhost"]})
	}
	return c.rows([]string{"name", "current", "broker", "username", "vhost"}, rows)
}

// applyContext sets the options from the context that the command names, or else from the current one. Options of the
// command line take precedence, but a context's login never goes to another broker.
func (c *call) applyContext() error {
	name := c.flags.String("context")
	elsewhere := c.flags.IsSet("url") || c.flags.IsSet("data") || c.flags.IsSet("node") ||
		c.here.Getenv("WARREN_DATA_DIR") != ""
	if name == "" && (elsewhere || !hasOwnName(c.program)) {
		return nil
	}
	if c.flags.IsSet("url") || c.flags.IsSet("data") {
		return failed(exitUsage, "a context excludes --url, MQCTL_URL and --data")
	}
	all, err := readContexts(c.here.Getenv)
	name = cmp.Or(name, all.Current)
	if err != nil || name == "" {
		return err
	}
	if all.Named[name] == nil {
		return errNoContext(name)
	}
	for _, option := range contextOptions {
		if value := all.Named[name][option]; value != "" && !c.flags.IsSet(option) {
			err = cmp.Or(err, c.flags.Set(option, value))
		}
	}
	c.vhost = c.flags.String("vhost")
	return err
}
