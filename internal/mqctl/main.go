// Package mqctl has the commands of cmd/mqctl, with the verbs, options and output of RabbitMQ's tools. If the program
// is invoked under the name of such a tool (rabbitmqctl, rabbitmq-diagnostics and so on), it behaves like that tool.
// Each group of verbs has its own file and table. The long commands are packages below this one: backup, migrate and
// perf. None of them links the broker: they are clients of the management API and of the protocols.
package mqctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/config/rabbitmq"
)

// Main runs the command line of this process, and returns the exit code. version is what `mqctl version` prints.
func Main(version string) int {
	here, err := rabbitmq.Detect(os.Environ())
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return exitUnavailable
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	p := program{
		name: filepath.Base(os.Args[0]), version: version, here: here,
		in: os.Stdin, out: os.Stdout, err: os.Stderr, terminal: isTerminal(os.Stdout),
	}
	return p.run(ctx, os.Args[1:])
}

// A program is mqctl under one of its names.
type program struct {
	name     string
	version  string
	in       io.Reader
	out, err io.Writer
	here     *rabbitmq.Installation // the environment, and the paths that RabbitMQ would derive from it
	terminal bool                   // out is a terminal
}

// run executes one command line and returns the exit code.
func (p *program) run(ctx context.Context, args []string) int {
	table := verbs(p.name)
	own := p.own()
	if len(args) > 0 && args[0] == completeVerb {
		p.complete(ctx, args[1:])
		return 0
	}
	if len(args) == 1 && args[0] == "--version" {
		args = []string{"version"}
	}
	if len(args) == 1 && args[0] == "version" && own == nil {
		fmt.Fprintln(p.out, compatibleVersion)
		return 0
	}
	if slices.Equal(args, []string{"help", "all"}) {
		printHelp(p.out, p.name, table, own, "")
		return 0
	}
	if len(args) > 0 && args[0] == "help" {
		args = append(args[1:len(args):len(args)], "--help")
	}
	if len(args) > 0 {
		for _, c := range own {
			if c.HasName(args[0]) {
				return p.runOwn(ctx, own, args)
			}
		}
	}
	l := split(p.name, table, args)
	switch {
	case l.verb != nil && l.help:
		printVerb(p.out, p.name, l.verb)
		return 0
	case l.verb != nil:
		return p.end(p.execute(ctx, l, args))
	case len(l.args) > 0 && isGroup(table, l.args[0]) && (l.help || slices.ContainsFunc(args, isHelp)):
		printHelp(p.out, p.name, table, nil, l.args[0])
		return 0
	case hasOwnName(p.name) && (l.help || len(args) == 0):
		printShortHelp(p.out, p.name, table, own)
		return 0
	case l.help:
		printHelp(p.out, p.name, table, own, "")
		return 0
	case len(l.args) > 0 && isGroup(table, l.args[0]):
		printHelp(p.err, p.name, table, nil, l.args[0])
		return exitUsage
	case len(l.args) > 0 && slices.ContainsFunc(own, func(c *cli.Command) bool { return c.HasName(l.args[0]) }):
		fmt.Fprintf(p.err, "The options of '%s' stand behind it: %s %[1]s --help lists them\n", l.args[0], p.name)
		return exitUsage
	case hasOwnName(p.name):
		fmt.Fprintln(p.err, "Error:", noVerb(p.name, table, own, l))
		return exitUsage
	case len(l.args) > 0:
		fmt.Fprintf(p.err, "\nCommand '%s' not found. \n%s\n", l.args[0], suggestion(p.name, table, own, l.args[0]))
		return exitUsage
	}
	printHelp(p.err, p.name, table, own, "")
	return exitUsage
}

// end prints the error of a command, if any, and returns the exit code.
func (p *program) end(err error) int {
	if err == nil {
		return 0
	}
	if text := err.Error(); text != "" { // the result of doctor is on standard output
		fmt.Fprintln(p.err, maskedText(text))
	}
	if f := (*failure)(nil); errors.As(err, &f) && tools[p.name] != admin {
		return f.code
	}
	return 1 // the only exit code of rabbitmqadmin for errors
}

// execute calls the verb of a command line.
func (p *program) execute(ctx context.Context, l line, given []string) error {
	c := &call{
		Context: ctx, verb: l.verb, table: verbs("mqctl"), args: l.args, given: given,
		in: p.in, out: &output{Writer: p.out}, err: p.err, program: p.name, here: p.here,
		typed: l.args, options: l.options, human: p.terminal && hasOwnName(p.name),
	}
	err := c.parseAndRun(l)
	if err != nil && hasOwnName(p.name) {
		return c.plainError(ctx, err)
	}
	return err
}

// parseAndRun checks the arguments, parses the options with the flag package, and runs the verb.
func (c *call) parseAndRun(l line) error {
	if l.unknown != "" {
		return c.badArguments(exitUsage, "Invalid options for this command:\n%s", l.unknown)
	}
	least, most := l.verb.arity()
	if len(l.args) < least {
		return c.badArguments(exitUsage, "not enough arguments.")
	}
	if most >= 0 && len(l.args) > most {
		return c.badArguments(exitUsage, "too many arguments.")
	}
	if name := l.verb.emptyArgument(l.args); name != "" {
		return c.badArguments(exitData, "Bad argument: %s cannot be an empty string", name)
	}
	app := &cli.App{
		Name: c.program, HideHelp: true, HideVersion: true, Writer: io.Discard, ErrWriter: io.Discard,
		Flags:          append(append([]cli.Flag(nil), l.verb.flags...), options(c.program)...),
		ExitErrHandler: func(*cli.Context, error) {},
		OnUsageError: func(_ *cli.Context, err error, _ bool) error {
			return c.badArguments(exitUsage, "Invalid options for this command:\n%s", err)
		},
		Action: c.do,
	}
	return app.RunContext(c.Context, append([]string{c.program}, l.options...))
}

// do connects to the node, if the verb needs one, and runs the verb.
func (c *call) do(f *cli.Context) error {
	c.flags = f
	c.vhost, c.format = f.String("vhost"), f.String("formatter")
	c.noHeader = f.Bool("silent") || f.Bool("no-table-headers")
	c.quiet = f.Bool("quiet") || f.Bool("silent")
	c.human = c.human && c.format == ""
	switch c.format {
	case "table":
		c.format = ""
	case "", "pretty_table", "csv", "json", "erlang":
	default:
		return c.badArguments(exitUsage,
			"There is no formatter %s; there are table, pretty_table, csv, json and erlang", c.format)
	}
	if c.verb.timeout > 0 && !f.IsSet("timeout") {
		f.Set("timeout", strconv.Itoa(c.verb.timeout)) // the flag exists, and the value is valid
	}
	if t := f.Float64("timeout"); t > 0 {
		var cancel context.CancelFunc
		c.Context, cancel = context.WithTimeout(c.Context, time.Duration(t*float64(time.Second)))
		defer cancel()
	}
	if c.verb.offline != nil && c.verb.offline(c) {
		stop, err := c.startOffline()
		if err != nil {
			return err
		}
		defer stop()
	}
	if !c.verb.noNode {
		api, err := c.connect()
		if err != nil && hasOwnName(c.program) && !errors.As(err, new(*failure)) { // a bad URL or file in an option
			return failed(exitUsage, "%v", err)
		}
		if err != nil {
			return err
		}
		defer api.Close()
		c.api = api
		if err := c.checkNodeName(); err != nil {
			return err
		}
	}
	err := c.verb.run(c)
	if err != nil {
		err = c.asFailure(err)
	}
	// For a person the error alone is enough, without the announcement of the operation.
	if f := (*failure)(nil); !errors.As(err, &f) || !f.before && !c.human {
		c.out.flush()
	}
	return err
}

// own returns mqctl's commands that are not verbs of RabbitMQ's tools: they connect as AMQP clients, or not at all.
func (p *program) own() []*cli.Command {
	if !hasOwnName(p.name) {
		return nil
	}
	return []*cli.Command{perfCommand(), completionCommand(p.name), versionCommand(p.version)}
}

// runOwn runs one of the program's own commands, and returns the exit code.
func (p *program) runOwn(ctx context.Context, own []*cli.Command, args []string) int {
	if err := p.app(own).RunContext(ctx, append([]string{p.name}, args...)); err != nil {
		return p.end(&failure{code: 1, text: "Error: " + err.Error()})
	}
	return 0
}

// flagErrors rewords the errors of the flag package.
var flagErrors = strings.NewReplacer("flag provided but not defined: -", "there is no option --",
	"flag needs an argument: -", "the value is missing after --", "for flag -", "for --", ": parse error", "")

// app returns an application with the program's own commands.
func (p *program) app(own []*cli.Command) *cli.App {
	for _, command := range own {
		command.OnUsageError = func(c *cli.Context, err error, _ bool) error { // instead of the whole help
			fault := flagErrors.Replace(err.Error())
			return fmt.Errorf("%s; see '%s help %s'", fault, p.name, c.Command.Name)
		}
	}
	return &cli.App{
		Name: p.name, HideVersion: true, HideHelpCommand: true, Writer: p.out, ErrWriter: p.err,
		ExitErrHandler: func(*cli.Context, error) {}, // run prints the error
		Commands:       own,
	}
}
