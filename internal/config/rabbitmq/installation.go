// Package rabbitmq describes an installation of RabbitMQ 3.13: its folders and files, the environment variables that
// name them, its plugins and the node's name. Warren's programs use this package when they run under the names of
// RabbitMQ's programs: cmd/warren starts from an Installation as rabbitmq-server, and internal/mqctl uses an
// Installation to find the node's data. All knowledge of these names is here.
//
// The package reads and writes files, and does not depend on the broker or its settings.
package rabbitmq

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
)

// Server is the name of RabbitMQ's server program.
const Server = "rabbitmq-server"

// An Installation holds the paths and names that RabbitMQ would use in a given environment. The variables are described
// in RabbitMQ's documentation.
type Installation struct {
	Node     string // name of the node: rabbit@host
	Plugins  string // path of the file of enabled plugins
	Data     string // data folder of the node
	LogDir   string
	PIDFile  string
	DistPort string // port for other nodes
	Missing  string // a settings file that is configured but does not exist

	dataBase string // parent folder of all nodes' data
	cookie   string // file with the secret shared by nodes and tools
	env      map[string]string
}

// Detect returns the installation for env, in the format of os.Environ.
func Detect(env []string) (*Installation, error) {
	i := &Installation{env: map[string]string{}}
	for _, e := range env {
		name, value, _ := strings.Cut(e, "=")
		i.env[name] = value
	}
	etc := cmp.Or(i.Getenv("RABBITMQ_CONFIG_BASE"), "/etc/rabbitmq")
	file := cmp.Or(i.Getenv("RABBITMQ_CONF_ENV_FILE"), filepath.Join(etc, "rabbitmq-env.conf"))
	if err := i.source(file); err != nil {
		return nil, err
	}
	i.Node = i.nodeName(cmp.Or(i.Getenv("RABBITMQ_NODENAME"), "rabbit"))
	i.Plugins = cmp.Or(i.Getenv("RABBITMQ_ENABLED_PLUGINS_FILE"), filepath.Join(etc, "enabled_plugins"))
	home := cmp.Or(i.Getenv("RABBITMQ_DATA_DIR"), "/var/lib/rabbitmq")
	i.dataBase = cmp.Or(i.Getenv("RABBITMQ_MNESIA_BASE"), filepath.Join(home, "mnesia"))
	i.Data = cmp.Or(i.Getenv("RABBITMQ_MNESIA_DIR"), filepath.Join(i.dataBase, i.Node))
	i.LogDir = cmp.Or(i.Getenv("RABBITMQ_LOG_BASE"), "/var/log/rabbitmq")
	i.PIDFile = cmp.Or(i.Getenv("RABBITMQ_PID_FILE"), i.Data+".pid")
	i.DistPort = i.Getenv("RABBITMQ_DIST_PORT")
	if port, err := strconv.Atoi(i.Getenv("RABBITMQ_NODE_PORT")); i.DistPort == "" && err == nil {
		i.DistPort = strconv.Itoa(port + 20000)
	}
	i.cookie = filepath.Join(cmp.Or(i.Getenv("HOME"), home), ".erlang.cookie")

	i.env["RABBITMQ_NODENAME"] = i.Node
	i.env["RABBITMQ_CONFIG_FILE"] = i.settings(i.Getenv("RABBITMQ_CONFIG_FILE"), filepath.Join(etc, "rabbitmq"))
	advanced := existing(filepath.Join(etc, "advanced.config"))
	i.env["RABBITMQ_ADVANCED_CONFIG_FILE"] = cmp.Or(i.Getenv("RABBITMQ_ADVANCED_CONFIG_FILE"), advanced)
	i.env["RABBITMQ_CONFIG_FILES"] = cmp.Or(i.Getenv("RABBITMQ_CONFIG_FILES"), filepath.Join(etc, "conf.d", "*.conf"))
	delete(i.env, "RABBITMQ_MNESIA_BASE") // replaced by Data
	delete(i.env, "RABBITMQ_MNESIA_DIR")
	return i, nil
}

// Getenv returns the value of a variable: from the environment, from rabbitmq-env.conf, or its default.
func (i *Installation) Getenv(name string) string { return i.env[name] }

// Environ returns all variables, in the format of os.Environ.
func (i *Installation) Environ() []string {
	var out []string
	for name, value := range i.env {
		out = append(out, name+"="+value)
	}
	return out
}

// source reads a file of shell assignments. The prefix RABBITMQ_ is optional in that file. Variables in the environment
// take precedence.
func (i *Installation) source(file string) error {
	if _, err := os.Stat(file); err != nil {
		return nil // the file is optional
	}
	const separate = "\x00--\x00"
	sh := exec.Command("/bin/sh", "-c", `env -0; printf '\0--\0'; set -a; . "$0" >&2; env -0`, file)
	sh.Env = i.Environ()
	out, err := sh.Output()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		err = errors.New(cmp.Or(strings.TrimSpace(string(exit.Stderr)), exit.Error()))
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", file, err)
	}
	before, after, _ := strings.Cut(string(out), separate)
	old := map[string]bool{}
	for e := range strings.SplitSeq(before, "\x00") {
		old[e] = true
	}
	for e := range strings.SplitSeq(after, "\x00") {
		name, value, ok := strings.Cut(e, "=")
		if !ok || old[e] || name == "_" {
			continue
		}
		if name != "HOME" && !strings.HasPrefix(name, "RABBITMQ_") {
			name = "RABBITMQ_" + name
		}
		i.env[name] = cmp.Or(i.env[name], value)
	}
	return nil
}

// nodeName adds this machine's host name to a node name without a host. With long names that is the whole host name,
// otherwise its first part.
func (i *Installation) nodeName(name string) string {
	if strings.Contains(name, "@") {
		return name
	}
	host, err := os.Hostname()
	if err != nil {
		host = "localhost"
	}
	if i.Getenv("RABBITMQ_USE_LONGNAME") != "true" {
		host, _, _ = strings.Cut(host, ".")
	}
	return name + "@" + host
}

// DataOf returns the data folder of a node on this machine. The host may be missing in its name; "" means Node.
func (i *Installation) DataOf(node string) string {
	own, host, _ := strings.Cut(i.Node, "@")
	name, _, _ := strings.Cut(node, "@")
	if name == "" || name == own {
		return i.Data
	}
	return filepath.Join(i.dataBase, name+"@"+host)
}

// settings returns the path of a settings file, whose extension may be missing.
func (i *Installation) settings(named, usual string) string {
	file := cmp.Or(named, usual)
	if found := existing(file, file+".config", file+".conf"); found != "" {
		return found
	}
	i.Missing = named
	return ""
}

// existing returns the first of the given files that exists, "" if none does.
func existing(files ...string) string {
	for _, file := range files {
		if info, err := os.Stat(file); err == nil && !info.IsDir() {
			return file
		}
	}
	return ""
}

// dataFiles are files that exist in every data folder of RabbitMQ, but not in Warren's.
var dataFiles = []string{"schema.DAT", "cluster_nodes.config"}

func isRabbitMQs(folder string) bool {
	for _, mark := range dataFiles {
		if _, err := os.Stat(filepath.Join(folder, mark)); err == nil {
			return true
		}
	}
	return false
}

// FindRabbitMQData reports whether a node's data folder contains RabbitMQ's data, and lists the other folders that
// contain such data.
func (i *Installation) FindRabbitMQData(own string) (yes bool, others []string) {
	all, _ := filepath.Glob(filepath.Join(i.dataBase, "*"))
	for _, folder := range all {
		if folder != own && isRabbitMQs(folder) {
			others = append(others, folder)
		}
	}
	return isRabbitMQs(own), others
}

// SecretVariable is the environment variable that replaces the cookie's file.
const SecretVariable = "RABBITMQ_ERLANG_COOKIE"

// MakeCookie creates the cookie's file if it does not exist, because scripts wait for that file.
func (i *Installation) MakeCookie() error {
	if _, err := os.Stat(i.cookie); err == nil {
		return nil
	}
	letters := make([]byte, 20)
	rand.Read(letters) // never fails
	for n := range letters {
		letters[n] = 'A' + letters[n]%26
	}
	return os.WriteFile(i.cookie, letters, 0o400)
}

// Secret returns the secret by which nodes recognise each other. It is derived from Erlang's cookie, which may be of
// any length.
func (i *Installation) Secret() (string, error) {
	cookie := i.Getenv(SecretVariable)
	if cookie == "" {
		b, err := os.ReadFile(i.cookie)
		if err != nil {
			return "", err
		}
		cookie = strings.TrimSpace(string(b))
	}
	return fmt.Sprintf("%x", sha256.Sum256([]byte(cookie))), nil
}
