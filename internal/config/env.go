package config

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Environment variables that name files. Warren's own variables take precedence over RabbitMQ's.
const (
	fileVariable  = "WARREN_CONFIG_FILE"
	filesVariable = "WARREN_CONFIG_FILES"
)

// FilesOf returns the files that the environment names, for Sources.Files. The variables are RabbitMQ's:
// RABBITMQ_CONFIG_FILE (the extension .config or .conf is optional), RABBITMQ_CONFIG_FILES (a folder or a pattern), and
// RABBITMQ_ADVANCED_CONFIG_FILE.
func FilesOf(env []string) []string {
	get := func(names ...string) string {
		for _, name := range names {
			if value, _ := variable(env, name); value != "" {
				return value
			}
		}
		return ""
	}
	var out []string
	old := false // as in RabbitMQ, a main file in the older format excludes all others
	if file := get(fileVariable, "RABBITMQ_CONFIG_FILE"); file != "" {
		for _, f := range []string{file, file + ".config", file + ".conf"} {
			if _, err := os.Stat(f); err == nil {
				file = f
				break
			}
		}
		out = append(out, file)
		old = isTerms(file)
	}
	if more := get(filesVariable, "RABBITMQ_CONFIG_FILES"); more != "" {
		if files, err := filepath.Glob(more); err == nil { // as in RabbitMQ, a pattern without matches is not an error
			out = append(out, files...)
		}
	}
	if file := get("RABBITMQ_ADVANCED_CONFIG_FILE"); file != "" && !old {
		for _, f := range []string{file, file + ".config"} {
			// A missing file is not an error either.
			if info, err := os.Stat(f); err == nil && info.Mode().IsRegular() {
				out = append(out, f)
				break
			}
		}
	}
	return out
}

// readEnv reads RabbitMQ's variables, then Warren's.
//
// The name of Warren's variable for a key is the key in capitals, with the prefix WARREN_ and two underscores for each
// dot: WARREN_LOG__CONSOLE__LEVEL. The prefix "warren." of Warren's own keys is left out: WARREN_DATA_DIR.
func (l *loader) readEnv(env []string) {
	env = slices.Sorted(slices.Values(env)) // sorted, so that warnings come in the same order every time
	vars := map[string]string{}
	for _, e := range env {
		if name, value, _ := strings.Cut(e, "="); value != "" {
			vars[name] = value
		}
	}
	l.readRabbit(vars)
	for _, e := range env {
		name, value, _ := strings.Cut(e, "=")
		if reason, _ := longest(warnedVariables, name); reason != "" && value != "" {
			l.warn(name, noEffect{reason}.Error(), false)
		}
		key, ok := strings.CutPrefix(name, "WARREN_")
		if !ok || name == fileVariable || name == filesVariable {
			continue
		}
		key = strings.ReplaceAll(strings.ToLower(key), "__", ".")
		if s, _ := l.find("warren." + key); s != nil {
			key = "warren." + key
		}
		l.give(name, key, value)
	}
}

// readRabbit applies the variables of RabbitMQ and of its Docker image that have a meaning here.
func (l *loader) readRabbit(vars map[string]string) {
	take := func(name, key string) {
		if value := vars[name]; value != "" {
			l.give(name, key, value)
		}
	}
	take("RABBITMQ_DEFAULT_USER", "default_user")
	take("RABBITMQ_DEFAULT_PASS", "default_pass")
	take("RABBITMQ_DEFAULT_VHOST", "default_vhost")
	take("RABBITMQ_NODENAME", "warren.node_name")
	take("RABBITMQ_LOG_BASE", "log.dir")
	take("RABBITMQ_PID_FILE", "warren.pid_file")
	for _, key := range []string{
		"scheme", "host", "port", "service_name", "token_path", "cert_path", "namespace_path",
	} {
		take("K8S_"+strings.ToUpper(key), "cluster_formation.k8s."+key)
	}
	if port, ip := vars["RABBITMQ_NODE_PORT"], vars["RABBITMQ_NODE_IP_ADDRESS"]; port != "" || ip != "" {
		port = cmp.Or(port, "5672")
		if ip != "" {
			port = ip + ":" + port
		}
		l.give("RABBITMQ_NODE_PORT", "listeners.tcp.default", port)
	}
	if vars["RABBITMQ_LOGS"] == "-" {
		l.give("RABBITMQ_LOGS", "log.console", "true")
	} else {
		take("RABBITMQ_LOGS", "log.file")
	}
	for level := range strings.SplitSeq(vars["RABBITMQ_LOG"], ",") {
		category, name, one := strings.Cut(level, "=")
		switch {
		case one:
			if _, ok := levels[name]; ok {
				l.give("RABBITMQ_LOG", "log."+category+".level", name)
			} else {
				l.warn("RABBITMQ_LOG", fmt.Sprintf("%s is ignored: %q is not a level", level, name), false)
			}
		case level != "" && level[0] != '+' && level[0] != '-': // +color and the like
			if _, ok := levels[level]; ok {
				l.give("RABBITMQ_LOG", "log.default.level", level)
			} else {
				l.give("RABBITMQ_LOG", "log."+level+".level", "info")
			}
		}
	}
	for _, name := range []string{"RABBITMQ_MNESIA_BASE", "RABBITMQ_MNESIA_DIR"} {
		if vars[name] != "" {
			l.warn(name, noEffect{"the data directory is warren.data_dir"}.Error(), true)
		}
	}
}
