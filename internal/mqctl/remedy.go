package mqctl

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// Under its own name mqctl prints an error as one line that says what is wrong and what to do. The verbs and the node
// produce RabbitMQ's texts, which cannot change. So this file translates those texts. Exit codes stay the same.

// A translation replaces an error text that matches a pattern.
type translation struct {
	pattern *regexp.Regexp
	// plain returns the new text, or "" to keep the old text. match has the pattern's groups.
	plain func(c *call, match []string) string
}

// replacing returns a translation to a fixed text, in which $1 is the pattern's first group and $VERB the verb's name.
func replacing(pattern, template string) translation {
	re := regexp.MustCompile(pattern)
	return translation{re, func(c *call, match []string) string {
		return re.ReplaceAllString(match[0], strings.ReplaceAll(template, "$VERB", c.verb.name))
	}}
}

func computing(pattern string, plain func(*call, []string) string) translation {
	return translation{regexp.MustCompile(pattern), plain}
}

// translations returns the table, of which the first match applies. A function compiles the patterns only for an error.
func translations() []translation {
	return []translation{
		// The command line
		computing(`^not enough arguments\.$`, (*call).missingArguments),
		replacing(`^too many arguments\.$`, "too many arguments; put quotes around an argument that contains spaces"),
		computing(`^Invalid options for this command: (\S+) :$`, (*call).wrongOption),
		replacing(`^Invalid options for this command: invalid (?:boolean )?value (".*") for (?:flag )?-(\S+): .*`,
			"$1 is not a valid value for --$2"),
		replacing(`^Info key\(s\) (\S+) are not supported .*`, "there is no column $1"),
		replacing(`^"([^"]*)"$`, "$1"),
		replacing(`^Bad argument\.$`, "the value is not a number, or a size such as 500MB"),
		replacing(`^JSON decoding error\. Reason: (.*)`,
			`the argument is not valid JSON ($1); put it in single quotes, like '{"key": "value"}'`),
		replacing(`^Failed to deserialise input .*\(error: (.*)\)$`,
			"the definitions are not valid JSON ($1); use a file that export_definitions has written"),

		// The way to the node
		computing(`^unable to perform an operation: (the node .*?) does not answer: (.*?) Is it running\?.*`, noAnswer),
		replacing(`^unable to perform an operation: no node runs here, as far as these folders tell: (.*) Name .*`,
			"no broker runs with its data in $1; start the broker, or name its data directory with --data, "+
				"or its address with --url http://HOST:15672 --username USER"),
		replacing(`^unable to perform an operation on (node '.*'): it (is not on this machine.*)`, "$1 $2"),
		computing(`^(.*) refuses: .* Give --username .*`, loginRefused),
		replacing(`^(.*) refuses: (.*) An administrator can .*`,
			"$2; an administrator can see why with 'mqctl user can'"),
		replacing(`^(.*) refuses: (.*) Most commands need .*`,
			"$1 refuses the command ($2); most commands need a user with the tag administrator"),
		replacing(`^(".*" is not an address such as .*)`, "$1; --url needs the address of the management API"),
		replacing(`^malformed answer of (.*?) to /.*`, "$1 is not a management API; check --url: "+usualURL),
		replacing(`^this command requires the 'rabbit' app to be running .*`,
			"the broker is stopped; 'mqctl start_app' starts it"),
		replacing(`^this command requires the 'rabbit' app to be stopped .*`,
			"$VERB needs a stopped broker; 'mqctl stop_app' stops it, and disconnects its clients"),
		computing(`^operation \S+ timed out\. .*`, timedOut),
		replacing(`^(?:.*: )?open (.*): no such file or directory$`, "there is no file $1; check the path"),

		// Names
		computing(`^(not_found|\w+_not_found|(404 )?Not Found|Queue not found|Target queue was not found .*|`+
			`The stream does not exist\.|Parameter does not exist|(there is )?no (queue|exchange) '.*' in vhost '.*'|`+
			`Shovel with the given name was not found .*|Failed to start vhost .* no such virtual host)$`,
			(*call).missingObject),
		computing(`^Virtual host ['"]?(.*?)['"]? does not exist$`, (*call).missingVHost),
		replacing(`^User "?(.*?)"? does not exist$`, "there is no user '$1'; 'mqctl list_users' lists the users"),
		replacing(`^User "(.*)" already exists$`,
			"the user '$1' exists already; 'mqctl change_password' sets another password"),
		replacing(`^there is no trace .*`, "$0; 'mqctl trace list' lists the traces"),
		replacing(`^The group does not exist$`,
			"there is no such group; 'mqctl list_stream_consumer_groups' lists the groups"),
		replacing(`^Link with the given ID was not found$`,
			"there is no link with this ID; 'mqctl federation_status' lists the links"),
		replacing(`^This feature flag is not supported .*`,
			"there is no such feature flag; 'mqctl list_feature_flags' lists the flags"),
		replacing(`^component (\S+) not found$`,
			"there is no component '$1'; use shovel, federation-upstream or federation-upstream-set"),
		replacing(`^\{reference_already_exists,"(.*)"\}$`, "$1; choose another name"),

		// Values and states. A policy may have several faults, of which the pattern is reported first.
		replacing(`^(?:.*pattern should be regular expression but is invalid|invalid regular expression.*): `+
			`\{"(.*?)",(\d+)\}.*`, "the regular expression is invalid: $1 at position $2; '.*' matches every name"),
		computing(`^(\[.*\]) are not recognised policy settings$`, (*call).unknownPolicyKeys),
		computing(`^Unrecognised terms (\[.*\]) in \S+(.*)`, (*call).unknownKeys),
		replacing(`^(.* is not a valid .*|no policy provided|definition is not an object)$`,
			"$1; docs/reference/policies.md lists the keys of a policy and their values"),
		replacing(`^inequivalent arg ('x-.*?') for (queue .*? in vhost '.*?'): (.*)`,
			"$2 exists with another $1 ($3); "+
				"declare the current value, or change the queue with 'mqctl alter_queue' or 'mqctl convert_queue'"),
		replacing(`^inequivalent arg ('.*?') for (.*? in vhost '.*?'): (.*)`, "$2 exists with another $1 ($3); "+
			"declare the current value, or use another name"),
		replacing(`^count is no number from 1$`, "--limit must be a number above 0"),
		replacing(`^not_mirrored$`, "the queue has no mirrors; a policy with ha-mode adds them"),
		replacing(`^not_enough_args$`, "the value or the passphrase is missing; see 'mqctl help $VERB'"),
		replacing(`^Queue is not empty$`,
			"the queue has messages, so --if-empty keeps it; 'mqctl peek' shows a message"),
		replacing(`^Queue is in use$`,
			"the queue has consumers, so --if-unused keeps it; 'mqctl list_consumers' lists them"),
		replacing(`^Target queue does not have a message at that position$`,
			"the queue has no message at that position; 'mqctl list_queues name messages_ready' counts the messages"),
		replacing(`^Cannot get \w+ status of a (\w+) queue$`,
			"$VERB does not apply to a $1 queue; 'mqctl list_queues name type slave_pids' shows its mirrors"),
		replacing(`^queue\.purge not supported by stream queues (.*)`,
			"$1 is a stream, which cannot be purged; a policy with max-age removes old messages"),
		replacing(`^540 basic\.get not supported by stream queues (.*)`, "$1 is a stream; use browse_stream"),
		replacing(`^.*\{unacceptable_type_in_header,"(\w+)",\w+\}$`, "the header $1 must be a list of routing keys"),
		replacing(`^Cannot delete this virtual host: it is protected from deletion\..*`,
			"the virtual host is protected from deletion; see 'mqctl help disable_vhost_deletion_protection'"),
	}
}

const usualURL = "the management API is usually at http://HOST:15672"

// lookupTimeout limits the requests that find out which object is missing.
const lookupTimeout = 5 * time.Second

// plainError returns err with a text for people. ctx is the program's context: the call's own may have ended.
func (c *call) plainError(ctx context.Context, err error) error {
	var f *failure
	if !errors.As(err, &f) {
		f = &failure{code: 1, text: "Error: " + err.Error()}
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	c = new(*c) // net/http may still use the old call as the context of a request
	c.Context = ctx
	if c.api != nil {
		defer c.api.Close()
	}
	text, _, isUsage := strings.Cut(f.text, "\nArguments given:")
	text = strings.TrimSpace(errorHeads.ReplaceAllString(text, ""))
	plain := c.translate(strings.Join(strings.Fields(text), " "))
	switch {
	case plain != "":
	case isUsage:
		plain = strings.ReplaceAll(text, "\n", " ")
	case strings.HasPrefix(f.text, "Error"): // a failed check may have a line for each finding
		plain = strings.ReplaceAll(text, "\n\n", "\n")
	default: // a verb's own result
		return err
	}
	if isUsage {
		plain = strings.TrimSuffix(plain, ".") + "; see 'mqctl help " + c.verb.name + "'"
	}
	return &failure{code: f.code, text: "Error: " + erlangBinaries.ReplaceAllString(plain, `"$1"`)}
}

var (
	errorHeads     = regexp.MustCompile(`^(Error( \(argument validation\))?:\s*|Validation failed|Bad argument: )*`)
	erlangBinaries = regexp.MustCompile(`<<"(.*?)"(?:/utf8)?>>`)
)

// translate returns the plain form of an error's text, "" if the table has none.
func (c *call) translate(text string) string {
	for _, t := range translations() {
		if match := t.pattern.FindStringSubmatch(text); match != nil {
			return t.plain(c, match)
		}
	}
	return ""
}

func (c *call) missingArguments([]string) string {
	least, _ := c.verb.arity()
	if len(c.typed) >= least {
		return "a required option or argument is missing"
	}
	return fmt.Sprintf("%s is missing in '%s %s'", strings.Fields(c.verb.args)[len(c.typed)], c.verb.name, c.verb.args)
}

// wrongOption explains an option that the verb does not have, or that lacks its value.
func (c *call) wrongOption(match []string) string {
	word, _, _ := strings.Cut(match[1], "=") // the value may be a password
	flags := append(options(c.program), c.verb.flags...)
	if option(flags, word) != nil {
		return word + " needs a value"
	}
	var names []string
	for _, f := range flags {
		names = append(names, "--"+f.Names()[0])
	}
	if similar := closest(word, names); similar != "" && similar != "--force" {
		return fmt.Sprintf("%s has no option %s (did you mean %s?)", c.verb.name, word, similar)
	}
	return fmt.Sprintf("%s has no option %s", c.verb.name, word)
}

// noAnswer explains why a connection to the node has failed.
func noAnswer(c *call, match []string) string {
	where, cause := match[1], match[2]
	has := func(s string) bool { return strings.Contains(cause, s) }
	switch {
	case has("permission denied"):
		return where + " belongs to another user; run mqctl as that user, or log in with --url and --username"
	case has("dial unix"), strings.Contains(where, " with its data in "):
		return where + " is not running; start the broker, or name another data directory with --data"
	case has(`"AMQP`):
		return where + " speaks AMQP on that port; check --url: " + usualURL
	case has("HTTP response to HTTPS client"):
		return where + " does not use TLS on that port; begin --url with http://"
	case has("x509: "):
		return where + " has a certificate that cannot be verified (" + cause + "); " +
			"name its authority with --cacert, and use the host name in the certificate"
	}
	return where + " does not answer (" + cause + "); check that the broker runs, and check --url: " + usualURL
}

// loginRefused tells wrong credentials from missing ones.
func loginRefused(c *call, match []string) string {
	if user := c.api.User(); user != "" {
		return fmt.Sprintf("%s refuses the login of user '%s' with that password; check the user and the password",
			match[1], user)
	}
	return match[1] + " refuses the login; give --username, and the password in MQCTL_PASSWORD, " +
		"or a valid token in MQCTL_TOKEN"
}

// timedOut explains a timeout. A verb with a default timeout is quick on a healthy node, so the node is suspect.
func timedOut(c *call, _ []string) string {
	seconds := c.flags.Float64("timeout")
	if c.verb.timeout == 0 {
		return fmt.Sprintf("%s has not finished within %vs; allow more time with --timeout", c.verb.name, seconds)
	}
	return fmt.Sprintf("%s does not answer within %vs and may hang; ask another node with --node NAME, "+
		"--data DIRECTORY or --url http://HOST:PORT, or allow more time with --timeout", c.api.Where(), seconds)
}
