package mqctl

import (
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// A verb is a command of RabbitMQ's tools, or one of Warren's own in the same style. The program, its help, the shells'
// completion and docs/reference/mqctl.md are all generated from the tables that verbs returns.
type verb struct {
	name  string // one word, or two for a verb in a group: "plugins list"
	tools tool   // RabbitMQ's programs under whose names the verb exists
	group string // heading in the help
	// Syntax: <required>, [<optional>], ... for any number. The names are the keys for completion.
	args   string
	about  string // one line
	more   string // details and examples for the help
	flags  []cli.Flag
	run    func(*call) error
	noNode bool // runs without a node

	// Default of --timeout in seconds, for verbs that people run when a node may hang; 0: none. It must allow for
	// several requests, in each of which the node may wait 5 seconds for another node.
	timeout int

	sameAs     string // the verb of which this one is a synonym; "": none
	warrenOnly bool   // RabbitMQ lacks the verb, although mqctl has it under the names in tools

	offline func(*call) bool // reports whether the verb also works on a node that is not running; nil: never

	columns  []column // available columns of a list, selected by the arguments
	defaults string   // default columns
}

// details returns more without its first line break, which lets a long text begin at the left margin of the source.
func (v *verb) details() string { return strings.TrimPrefix(v.more, "\n") }

// A tool is a set of RabbitMQ's programs.
type tool uint8

const (
	ctl tool = 1 << iota
	diagnostics
	queues
	streams
	upgrade
	plugins
	admin
)

// tools lists RabbitMQ's programs that mqctl can replace, by name.
var tools = map[string]tool{
	"rabbitmqctl":          ctl,
	"rabbitmq-diagnostics": diagnostics,
	"rabbitmq-queues":      queues,
	"rabbitmq-streams":     streams,
	"rabbitmq-upgrade":     upgrade,
	"rabbitmq-plugins":     plugins,
	"rabbitmqadmin":        admin,
}

// hasOwnName reports whether the program runs as mqctl, and not as one of RabbitMQ's programs.
func hasOwnName(program string) bool { return tools[program] == 0 }

// verbs returns the verbs available under the given program name: all of them for mqctl.
func verbs(program string) []verb {
	all := slices.Concat(nodeVerbs, userVerbs, accessVerbs, permissionVerbs, vhostVerbs, policyVerbs, parameterVerbs,
		linkVerbs,
		listVerbs, routeVerbs, queueVerbs, alterVerbs, messageVerbs, connectionVerbs, clusterVerbs, streamVerbs,
		superStreamVerbs, healthVerbs, definitionVerbs, migrationVerbs, settingVerbs, secretVerbs, featureVerbs,
		sessionVerbs,
		streamClientVerbs, diagnosticVerbs, traceVerbs, transactionVerbs, retainedVerbs, rewindVerbs, quarantineVerbs,
		verifyVerbs, damageVerbs, mqttVerbs, kafkaVerbs,
		backupVerbs, checkVerbs, partitionVerbs, doctorVerbs, upgradeVerbs, objectVerbs, nounVerbs)
	as, ok := tools[program]
	if !ok {
		return withSynonyms(all)
	}
	var out []verb
	for _, v := range all {
		if v.tools&as != 0 {
			_, last, two := strings.Cut(v.name, " ")
			if two {
				v.name = last // "mqctl plugins list" is "rabbitmq-plugins list"
			}
			out = append(out, v)
		}
	}
	return out
}

// arity returns the least and the greatest number of arguments; most is -1 if there is no limit.
func (v *verb) arity() (least, most int) {
	for word := range strings.FieldsSeq(v.args) {
		switch {
		case word == "|" || word == "...":
		case strings.HasPrefix(word, "["):
			most++
		default:
			least++
			most++
		}
	}
	if strings.HasSuffix(v.args, "...") {
		most = -1
	}
	return least, most
}

// emptyArgument returns the name of an argument that must not be empty but is, or "". The usual cause is an unset
// variable in a script. Only exchanges may have an empty name.
func (v *verb) emptyArgument(args []string) string {
	for i, word := range strings.Fields(v.args) {
		switch word {
		case "<username>", "<vhost>", "<queue>", "<component>", "<name>", "<node>", "<topic>", "<context>":
			if args[i] == "" {
				return strings.Trim(word, "<>")
			}
		}
	}
	return ""
}

// options returns the options that every verb accepts under the given program name.
func options(program string) []cli.Flag {
	if tools[program] == admin {
		return adminCommon
	}
	return common
}

// common are the options that every verb accepts, before or after its name.
var common = []cli.Flag{
	&cli.StringFlag{Name: "node", Aliases: []string{"n"}, Usage: "node to operate, by `NAME`"},
	&cli.StringFlag{Name: "vhost", Aliases: []string{"p"},
		Usage: "virtual `HOST`, for commands that need one", Value: "/"},
	&cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, Usage: "print only results"},
	&cli.BoolFlag{Name: "silent", Aliases: []string{"s"}, Usage: "print only results, and lists without a header"},
	&cli.StringFlag{Name: "formatter",
		Usage: "output format: table, pretty_table, csv, json or erlang", DefaultText: "tab-separated"},
	&cli.BoolFlag{Name: "no-table-headers", Usage: "print lists without a header"},
	&cli.Float64Flag{Name: "timeout", Aliases: []string{"t"}, Usage: "timeout in `SECONDS`"},
	&cli.BoolFlag{Name: "longnames", Aliases: []string{"l"}, Usage: "accepted, no effect", Hidden: true},
	&cli.StringFlag{Name: "erlang-cookie", Usage: "accepted, not needed", Hidden: true},

	&cli.StringFlag{Name: "context", Usage: "a broker that 'context add' has stored under this `CONTEXT`",
		EnvVars: []string{"MQCTL_CONTEXT"}},
	&cli.StringFlag{Name: "data", Usage: "data `DIRECTORY` of a node on this machine; needs no password"},
	&cli.StringFlag{Name: "url",
		Usage: "`ADDRESS` of a node's management API, such as http://host:15672", EnvVars: []string{"MQCTL_URL"}},
	&cli.StringFlag{Name: "username", Usage: "login for --url", EnvVars: []string{"MQCTL_USERNAME"}},
	&cli.StringFlag{Name: "password",
		Usage:   "password for --url; safer in the environment, because other users can see arguments",
		EnvVars: []string{"MQCTL_PASSWORD"}},
	&cli.StringFlag{Name: "token", Usage: "OAuth 2 access token for --url, instead of a name and a password",
		EnvVars: []string{"MQCTL_TOKEN"}},
	&cli.StringFlag{Name: "token-file", Usage: "`FILE` with that token", EnvVars: []string{"MQCTL_TOKEN_FILE"}},
	&cli.StringFlag{Name: "cacert", Usage: "`FILE` with CA certificates for verifying the node's certificate"},
	&cli.BoolFlag{Name: "insecure", Usage: "do not verify the node's certificate"},
}
