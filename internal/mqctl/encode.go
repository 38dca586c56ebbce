package mqctl

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/config/secret"
)

var secretVerbs = []verb{
	{name: "encode", tools: ctl, group: "Settings", args: "[<value>] [<passphrase>]",
		about: "Encrypts a value for a settings file",
		more: `
The command prompts for missing arguments, which keeps them out of the shell's history. Put the text between the
quotes into the settings file after 'encrypted:', and set config_entry_decoder.passphrase.file to the file with the
passphrase:

    $ mqctl encode
    Value to encode:
    Passphrase:
    {encrypted,<<"B64w...">>}

    default_pass = encrypted:B64w...

RabbitMQ can decrypt it too if text is written as an Erlang binary: '<<"s3cret">>'. Use a long random passphrase: with
RabbitMQ's default of one iteration, short ones are easy to guess.`,
		flags: schemeFlags, noNode: true, run: encode},
	{name: "decode", tools: ctl, group: "Settings", args: "[<value>] [<passphrase>]",
		about: "Decrypts a value encrypted by encode",
		more:  "The value is the complete output of encode, or the value from the settings file.",
		flags: schemeFlags, noNode: true, run: decode},
}

var schemeFlags = []cli.Flag{
	&cli.StringFlag{Name: "cipher", Usage: "`NAME` of the cipher: " + strings.Join(secret.Ciphers(), ", "),
		Value: secret.Default.Cipher},
	&cli.StringFlag{Name: "hash",
		Usage: "`NAME` of the hash function for the key: " + strings.Join(secret.Hashes(), ", "),
		Value: secret.Default.Hash},
	&cli.IntFlag{Name: "iterations", Usage: "`NUMBER` of iterations for the key", Value: secret.Default.Iterations},
}

// scheme returns the encryption scheme from the options.
func (c *call) scheme() (s secret.Scheme, err error) {
	s = secret.Scheme{
		Cipher:     c.flags.String("cipher"),
		Hash:       c.flags.String("hash"),
		Iterations: c.flags.Int("iterations"),
	}
	switch {
	case !slices.Contains(secret.Ciphers(), s.Cipher):
		err = c.badArguments(exitData, "Bad argument: The requested cipher is not supported.")
	case !slices.Contains(secret.Hashes(), s.Hash):
		err = c.badArguments(exitData, "Bad argument: The requested hash is not supported")
	case s.Iterations < 1:
		err = c.badArguments(exitData, "Bad argument: The requested number of iterations is incorrect")
	}
	return s, err
}

// secrets returns the two arguments. Missing arguments are read from standard input, one per line.
func (c *call) secrets(first string) (value, passphrase string, err error) {
	got := slices.Clone(c.args)
	for _, prompt := range []string{first, "Passphrase: "}[len(got):] {
		fmt.Fprint(c.out, prompt)
		s, err := readSecret(c.in)
		fmt.Fprintln(c.out)
		if err != nil || s == "" {
			return "", "", failed(exitUnavailable, "not_enough_args")
		}
		got = append(got, s)
	}
	return got[0], got[1], nil
}

func encode(c *call) error {
	s, err := c.scheme()
	if err != nil {
		return err
	}
	c.say("Encrypting value ...")
	value, passphrase, err := c.secrets("Value to encode: ")
	if err != nil {
		return err
	}
	v, err := secret.Parse(value)
	if err != nil {
		return failed(exitUnavailable, "%v", err)
	}
	sealed, err := s.Encrypt(v, passphrase)
	if err != nil {
		return err
	}
	return c.answer(`{encrypted,<<"`+sealed+`">>}`, object{"result": "ok", "value": []string{"encrypted", sealed}})
}

// encryptedValue matches an encrypted value in the forms that decode accepts: the output of encode, and the notation of
// settings files.
var encryptedValue = regexp.MustCompile(`^(?:\{\s*encrypted\s*,\s*<<"(.*)">>\s*\}|<<"(.*)">>|(?:encrypted:)?(.*))$`)

func decode(c *call) error {
	s, err := c.scheme()
	if err != nil {
		return err
	}
	c.say("Decrypting value...")
	value, passphrase, err := c.secrets("Value to decode: ")
	if err != nil {
		return err
	}
	m := encryptedValue.FindStringSubmatch(strings.TrimSpace(value))
	if m == nil {
		return failed(exitUnavailable, "The value is not what encode prints")
	}
	v, err := s.Decrypt(m[1]+m[2]+m[3], passphrase)
	if err != nil {
		return failed(exitUnavailable, "Failed to decrypt the value: %v", err)
	}
	return c.answer(v.String(), object{"result": "ok", "value": v.Text})
}
