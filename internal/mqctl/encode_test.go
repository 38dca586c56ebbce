package mqctl

import (
	"strings"
	"testing"
)

// TestEncodeDecode checks that decode reads the output of encode, as a whole or in parts. Neither needs a node.
func TestEncodeDecode(t *testing.T) {
	out, errs, status := mqctl(t, "rabbitmqctl", nil, "", "encode", `<<"s3cret">>`, "pass")
	line, found := strings.CutPrefix(out, "Encrypting value ...\n")
	sealed := strings.TrimSuffix(line, "\n")
	if !found || status != 0 || !strings.HasPrefix(sealed, `{encrypted,<<"`) || !strings.HasSuffix(sealed, `">>}`) {
		t.Fatalf("encode ends with %d, prints %q and the error %q", status, out, errs)
	}
	inner := strings.TrimSuffix(strings.TrimPrefix(sealed, `{encrypted,`), "}")
	bare := strings.Trim(inner, `<">`)
	for _, tt := range []struct {
		args   []string
		in     string
		out    string
		err    string
		status int
	}{
		{[]string{"decode", sealed, "pass"}, "", "Decrypting value...\n<<\"s3cret\">>\n", "", 0},
		{[]string{"decode", inner, "pass", "-q"}, "", "<<\"s3cret\">>\n", "", 0},
		{[]string{"decode", bare, "pass", "-q"}, "", "<<\"s3cret\">>\n", "", 0},
		{[]string{"decode", "encrypted:" + bare, "pass", "--formatter", "json"},
			"", `{"result":"ok","value":"s3cret"}` + "\n", "", 0},
		{[]string{"decode", "-q", sealed}, "pass\n", "Passphrase: \n<<\"s3cret\">>\n", "", 0},
		{[]string{"decode", "-q"}, bare + "\r\npass", "Value to decode: \nPassphrase: \n<<\"s3cret\">>\n", "", 0},
		{[]string{"decode", "-q", sealed}, "", "Passphrase: \n", "Error:\nnot_enough_args\n", exitUnavailable},
		{[]string{"decode", "-q", sealed, "wrong"}, "", "",
			"Error:\nFailed to decrypt the value: decryption failed", exitUnavailable},
		{[]string{"decode", "-q", sealed, "pass", "--hash", "sha512"}, "", "",
			"Error:\nFailed to decrypt the value: decryption failed", exitUnavailable},
		{[]string{"encode", "a", "b", "--cipher", "rot13"}, "", "",
			"Error (argument validation): Bad argument: The requested cipher is not supported.\n", exitData},
		{[]string{"encode", "a", "b", "--hash", "nope"}, "", "",
			"Error (argument validation): Bad argument: The requested hash is not supported\n", exitData},
		{[]string{"encode", "a", "b", "--iterations", "0"}, "", "",
			"Error (argument validation): Bad argument: The requested number of iterations is incorrect\n", exitData},
		{[]string{"encode", "-q", "{a,b}", "b"}, "", "", "Error:\n{a,b} is not a value", exitUnavailable},
	} {
		out, errs, status := mqctl(t, "rabbitmqctl", nil, tt.in, tt.args...)
		if out != tt.out || !strings.HasPrefix(errs, tt.err) || (errs == "") != (tt.err == "") || status != tt.status {
			t.Errorf("%q ends with %d, prints %q and the error %q, want %d, %q, %q",
				tt.args, status, out, errs, tt.status, tt.out, tt.err)
		}
	}
}
