package mqctl

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/config/rabbitmq"
	"github.com/warrenmq/warren/internal/mgmt/client"
)

// A call is the execution of one verb.
type call struct {
	context.Context
	verb  *verb
	table []verb // all verbs
	flags *cli.Context
	args  []string
	typed []string // args as they were given; some verbs shorten args
	given []string // the original command line
	api   *client.Client
	in    io.Reader
	out   *output
	err   io.Writer

	program  string // name of the program, which may be that of a RabbitMQ tool
	here     *rabbitmq.Installation
	vhost    string
	oneVHost bool   // a vhost was specified
	format   string // "" is tab-separated text
	quiet    bool   // results only, no messages
	noHeader bool   // lists without a header

	human bool // mqctl prints to a terminal, without --formatter: the output is for people, not for scripts

	options  []string // as in line
	nodeName string   // see node
}

// An object is a response of the API, or a member of a response.
type object = map[string]any

// say prints a message for people. The message is left out with --quiet, and in JSON and CSV output. On a
// terminal the arguments of type string are escaped.
func (c *call) say(format string, args ...any) {
	if c.human {
		args = slices.Clone(args)
		for i, arg := range args {
			if s, ok := arg.(string); ok {
				args[i] = escaped(s)
			}
		}
	}
	if !c.quiet && c.format != "json" && c.format != "csv" {
		c.out.hold(fmt.Sprintf(format+"\n", args...))
	}
}

// An output holds back messages until there is a result, or a refusal by the node. If no node answers, the messages are
// never printed, because the operation has not begun.
type output struct {
	io.Writer
	held string
}

func (o *output) hold(line string) { o.held += line }

func (o *output) flush() {
	io.WriteString(o.Writer, o.held)
	o.held = ""
}

func (o *output) Write(b []byte) (int, error) {
	o.flush()
	return o.Writer.Write(b)
}

// print prints a result.
func (c *call) print(format string, args ...any) error {
	_, err := fmt.Fprintf(c.out, format+"\n", args...)
	return err
}

// usage returns the verb's syntax.
func (c *call) usage() string {
	return strings.TrimSpace(c.program + " [--node <node>] [--quiet] " + c.verb.name + " " + c.verb.args)
}

// path returns the API path that consists of names, each of them escaped.
func path(names ...string) string { return client.Path(names...) }

// get requests an object or a list of objects.
func get[T object | []object](c *call, path string) (out T, err error) {
	err = c.api.Get(c, path, &out)
	return out, err
}

// node returns the name of the node that answers. It works while the node's broker is stopped, too.
func (c *call) node() (string, error) {
	if c.nodeName == "" {
		o, err := get[object](c, "/overview?columns=node")
		if stopped(err) {
			o, err = get[object](c, "/warren/node")
		}
		if err != nil {
			return "", err
		}
		c.nodeName = text(o, "node")
	}
	return c.nodeName, nil
}

// stopped reports whether err means that the node's process runs without its broker.
func stopped(err error) bool {
	refused := (*client.Refusal)(nil)
	return errors.As(err, &refused) && refused.Kind == "stopped" || starting(err)
}

// starting reports whether err means that the node's broker has begun to start. It may be waiting for its cluster.
func starting(err error) bool {
	refused := (*client.Refusal)(nil)
	return errors.As(err, &refused) && refused.Kind == "starting"
}

// exists reports whether path exists in the API.
func (c *call) exists(path string) (bool, error) {
	err := c.api.Get(c, path, nil)
	if client.Refused(err) == http.StatusNotFound {
		return false, nil
	}
	return err == nil, err
}

// unlessGone returns err, or nil if err is that the object does not exist. Scripts repeat deletions, and RabbitMQ's
// tools accept that.
func unlessGone(err error) error {
	if client.Refused(err) == http.StatusNotFound {
		return nil
	}
	return err
}

// needVHost returns an error with RabbitMQ's text if the vhost does not exist.
func (c *call) needVHost(name string) error {
	if ok, err := c.exists(path("vhosts", name)); ok || err != nil {
		return err
	}
	return &failure{code: exitData, text: fmt.Sprintf("Virtual host '%s' does not exist", name)}
}

// member returns the value at a dotted path of names, nil if there is none.
func member(o object, name string) any {
	for {
		if v, ok := o[name]; ok {
			return v
		}
		first, rest, ok := strings.Cut(name, ".")
		if !ok {
			return nil
		}
		o, _ = o[first].(object)
		name = rest
	}
}

// text returns a member as text, "" if it does not exist.
func text(o object, name string) string {
	switch v := member(o, name).(type) {
	case nil:
		return ""
	case string:
		return v
	default:
		return fmt.Sprint(v)
	}
}

// dataFolders returns the folders in which a node of this machine may have its data, the most likely first.
func (c *call) dataFolders() []string {
	if dir := c.flags.String("data"); dir != "" {
		return []string{dir}
	}
	var out []string
	for _, name := range []string{"WARREN_DATA_DIR", "WARREN_DATA"} {
		if dir := c.here.Getenv(name); dir != "" {
			out = append(out, dir)
		}
	}
	node := c.flags.String("node")
	out = append(out, "data", "/var/lib/warren", c.here.DataOf(node))
	// The nodes of warren dev. Any node will do unless --node names one, and some may have been killed.
	clusters := []string{"data/cluster"}
	if hasOwnName(c.program) {
		clusters = append(clusters, config.DevDirs(c.here.Getenv)...)
	}
	if node == "" {
		out = append(out, clusters[1:]...)
	}
	name, _, _ := strings.Cut(node, "@")
	for _, cluster := range clusters {
		nodes, _ := fs.Glob(os.DirFS(cluster), "node[0-9]") // the pattern is valid
		for _, n := range nodes {
			if name == "" || name == n {
				out = append(out, filepath.Join(cluster, n))
			}
		}
	}
	return out
}

// connect finds the node: at the given address, else by trying the data folders.
func (c *call) connect() (*client.Client, error) {
	flags := c.flags
	if tools[c.program] == admin {
		api, vhost, err := connectAdmin(flags, c.here.Getenv)
		c.vhost, c.oneVHost = cmp.Or(vhost, "/"), vhost != ""
		return api, err
	}
	c.oneVHost = flags.IsSet("vhost")
	if err := c.applyContext(); err != nil {
		return nil, err
	}
	if err := otherMachine(flags.String("node")); err != nil && !c.namesNodeExactly() {
		return nil, err
	}
	opt := client.Options{URL: flags.String("url"), User: flags.String("username"), Password: flags.String("password")}
	opt.Token = flags.String("token")
	if flags.String("token-file") != "" {
		token, err := os.ReadFile(flags.String("token-file"))
		if err != nil {
			return nil, err
		}
		opt.Token = strings.TrimSpace(string(token))
	}
	if opt.URL == "" && (opt.User != "" || opt.Token != "") {
		opt.URL = "http://localhost:15672"
	}
	if opt.URL != "" {
		var err error
		opt.TLS, err = tlsConfig(flags.String("cacert"), flags.Bool("insecure"))
		if err != nil {
			return nil, err
		}
		return client.New(opt)
	}
	folders := c.dataFolders()
	var denied error
	for _, dir := range folders {
		api, err := client.New(client.Options{Dir: dir})
		if err != nil {
			return nil, err
		}
		err = api.Ping(flags.Context)
		if err == nil || len(folders) == 1 {
			return api, nil
		}
		if errors.Is(err, fs.ErrPermission) && denied == nil {
			denied = fmt.Errorf("the node with its data in %s belongs to another user", dir)
		}
	}
	if denied != nil {
		return nil, &failure{code: exitNoPerm, text: "Error: " + denied.Error() +
			": run this as that user or as root, or log in with --url and --username"}
	}
	for i, dir := range folders {
		if abs, err := filepath.Abs(dir); err == nil {
			folders[i] = abs
		}
	}
	return nil, &failure{code: exitUnavailable,
		text: "Error: unable to perform an operation: no node runs here, as far as these folders tell: " +
			strings.Join(slices.Compact(folders), ", ") +
			"\nName the node's data folder with --data, or its address with --url http://HOST:15672 --username USER."}
}

func tlsConfig(authorities string, insecure bool) (*tls.Config, error) {
	return config.ClientTLS{CAFile: authorities, SkipVerify: insecure}.Open()
}

// otherMachine fails if the named node cannot be on this machine. The part before the @ may be anything, as scripts use
// rabbit.
func otherMachine(node string) error {
	_, host, ok := strings.Cut(node, "@")
	if !ok || host == "localhost" || host == "127.0.0.1" {
		return nil
	}
	here, err := os.Hostname()
	short, _, _ := strings.Cut(here, ".")
	wanted, _, _ := strings.Cut(host, ".")
	if err != nil || wanted == short {
		return nil
	}
	return &failure{code: exitUnavailable, text: fmt.Sprintf(
		"Error: unable to perform an operation on node '%s': it is not on this machine, which is %s."+
			"\nReach it by the address of its management API: --url http://%s:15672 --username USER.",
		node, here, host)}
}
