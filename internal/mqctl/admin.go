package mqctl

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt/client"
)

// adminCommon are the options that every verb accepts when the program is called rabbitmqadmin. A configuration file
// can set them, under the names of the long options.
var adminCommon = []cli.Flag{
	&cli.StringFlag{Name: "config", Aliases: []string{"c"},
		Usage: "configuration `FILE`", DefaultText: "~/.rabbitmqadmin.conf"},
	&cli.StringFlag{Name: "node", Aliases: []string{"N"},
		Usage: "`SECTION` of the configuration file", DefaultText: "default"},
	&cli.StringFlag{Name: "host", Aliases: []string{"H"}, Usage: "connect to `HOST`", DefaultText: "localhost"},
	&cli.StringFlag{Name: "port", Aliases: []string{"P"}, Usage: "connect to `PORT`", DefaultText: "15672"},
	&cli.StringFlag{Name: "path-prefix", Usage: "`PATH` prefix of the API"},
	&cli.StringFlag{Name: "vhost", Aliases: []string{"V"},
		Usage: "virtual `HOST`", DefaultText: "all for list, / for the others"},
	&cli.StringFlag{Name: "username", Aliases: []string{"u"}, Usage: "log in as `USER`", DefaultText: "guest"},
	&cli.StringFlag{Name: "password", Aliases: []string{"p"}, Usage: "the user's password", DefaultText: "guest"},
	&cli.StringFlag{Name: "base-uri", Aliases: []string{"U"},
		Usage: "connect to `ADDRESS`, instead of host, port and user"},
	&cli.BoolFlag{Name: "quiet", Aliases: []string{"q"}, Usage: "print only results"},
	&cli.BoolFlag{Name: "ssl", Aliases: []string{"s"}, Usage: "connect with TLS"},
	&cli.StringFlag{Name: "ssl-key-file", Usage: "`FILE` with the client's key"},
	&cli.StringFlag{Name: "ssl-cert-file", Usage: "`FILE` with the client's certificate"},
	&cli.StringFlag{Name: "ssl-ca-cert-file",
		Usage: "`FILE` with CA certificates for verifying the node's certificate"},
	&cli.BoolFlag{Name: "ssl-disable-hostname-verification",
		Usage: "do not verify the host name in the node's certificate"},
	&cli.BoolFlag{Name: "ssl-insecure", Aliases: []string{"k"}, Usage: "do not verify the node's certificate"},
	&cli.Float64Flag{Name: "timeout", Aliases: []string{"t", "request-timeout"},
		Usage: "timeout in `SECONDS`", Value: 120},
}

// An adminConfig holds the settings of rabbitmqadmin: from the command line, else from the configuration file, else the
// defaults.
type adminConfig struct {
	flags *cli.Context
	file  map[string]string
}

func (a adminConfig) get(flag, key, usual string) string {
	return cmp.Or(a.flags.String(flag), a.file[key], usual)
}

func (a adminConfig) is(flag, key string) bool { return a.flags.Bool(flag) || a.file[key] == "True" }

// connectAdmin connects as rabbitmqadmin does. It returns the vhost, or "" if none was specified.
func connectAdmin(f *cli.Context, env func(string) string) (api *client.Client, vhost string, err error) {
	a := adminConfig{flags: f}
	a.file, err = readAdminConfig(f.String("config"), env("HOME"), f.String("node"))
	if err != nil {
		return nil, "", err
	}
	opt := client.Options{
		User:     a.get("username", "username", "guest"),
		Password: a.get("password", "password", "guest"),
	}
	scheme := "http"
	if a.is("ssl", "ssl") {
		scheme = "https"
	}
	host := a.get("host", "hostname", "localhost")
	port := a.get("port", "port", "15672")
	opt.URL = fmt.Sprintf("%s://%s:%s%s", scheme, host, port, a.get("path-prefix", "path_prefix", ""))
	if uri := f.String("base-uri"); uri != "" {
		opt.URL = uri
	}
	secure := config.ClientTLS{SkipVerify: a.is("ssl-insecure", "ssl_insecure")}
	secure.CAFile = a.get("ssl-ca-cert-file", "ssl_ca_cert_file", "")
	secure.CertFile = a.get("ssl-cert-file", "ssl_cert_file", "")
	secure.KeyFile = a.get("ssl-key-file", "ssl_key_file", secure.CertFile)
	if a.is("ssl-disable-hostname-verification", "ssl_disable_hostname_verification") {
		secure.ServerName = config.AnyName
	}
	opt.TLS, err = secure.Open()
	if err != nil {
		return nil, "", err
	}
	api, err = client.New(opt)
	return api, a.get("vhost", "vhost", a.file["declare_vhost"]), err
}

// readAdminConfig returns the settings in one section of a configuration file. A missing file is an error, unless it is
// the default file.
func readAdminConfig(file, home, section string) (map[string]string, error) {
	usual := file == ""
	if usual {
		file = filepath.Join(home, ".rabbitmqadmin.conf")
	}
	f, err := os.Open(file)
	if usual && errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("could not read the configuration file: %w", err)
	}
	defer f.Close()
	out, in := map[string]string{}, ""
	found := section == ""
	for lines := bufio.NewScanner(f); lines.Scan(); {
		line := strings.TrimSpace(lines.Text())
		if line == "" || line[0] == '#' || line[0] == ';' {
			continue
		}
		if strings.HasPrefix(line, "[") {
			in = strings.Trim(line, "[]")
			found = found || in == section
			continue
		}
		key, value, _ := strings.Cut(line, "=")
		if in == cmp.Or(section, "default") {
			out[strings.ToLower(strings.TrimSpace(key))] = strings.TrimSpace(value)
		}
	}
	if !found {
		return nil, fmt.Errorf("there is no section [%s] in %s", section, file)
	}
	return out, nil
}
