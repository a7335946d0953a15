package twinledger

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func fileWith(t *testing.T, text string, mode os.FileMode) string {
	path := filepath.Join(t.TempDir(), "file")
	Must(0, errors.Join(os.WriteFile(path, []byte(text), 0o600), os.Chmod(path, mode)))
	return path
}

var testKey = ed25519.NewKeyFromSeed(make([]byte, 32))

func keyText(secret string) string {
	return fmt.Sprintf(`{"purpose": "identity", "name": "a/admin", "public_key": "%x", %s}`, testKey.Public(), secret)
}

func TestAKeyFileIsReadOnlyIfItIsSoundAndClosedToOthers(t *testing.T) {
	text := keyText(fmt.Sprintf(`"private_key": "%x"`, testKey.Seed()))
	load := func(text string, mode os.FileMode) error { return errorOf(LoadIdentity(fileWith(t, text, mode), nil)) }
	equal(t, load("\ufeff"+text+"\r\n", 0o600), nil)
	equal(t, load(text, 0o440), nil) // a mounted secret
	failsWith(t, load(text, 0o640), ErrKeyExposed)
	failsWith(t, load(text, 0o404), ErrKeyExposed)
	failsWith(t, load(keyText(`"location": "ssh-agent"`), 0o644), ErrKeyUnsuitable)
	damage := map[string]string{"identity": "witness", `"00`: `"01`, "a/admin": "admin", "}": `, "x": 1}`, "{": ""}
	for sound, damaged := range damage {
		failsWith(t, load(strings.Replace(text, sound, damaged, 1), 0o600), ErrConfigInvalid)
	}
	miscased := failsWith(t, load(strings.Replace(text, "name", "NAME", 1), 0o600), ErrConfigInvalid)
	equal(t, strings.HasSuffix(miscased.Detail, `is not a key file: unknown field "NAME"`), true)
	equal(t, errors.Is(errorOf(LoadIdentity("missing", nil)), os.ErrNotExist), true)
}

func TestAKeyThatPythonHasSealedOpensWithItsPassphrase(t *testing.T) {
	path := fileWith(t, keyText(`"operations": 1, "memory": 8192, "salt": "297d5d7dba6aca6c21235f215930a640",
		"sealed_key": "d14018a2fad7131547126277ad1c1621379cfd44ebcaede1b36e4f5e4b770d648483e35097a90dc6`+
		`e6a542f3528473cf5303237b116c7c17d49f51865fe980b8a1791bfe2712435a"`), 0o600)
	t.Setenv("TWINLEDGER_PASSPHRASE", "")
	t.Setenv("TWINLEDGER_PASSPHRASE_FILE", "")
	failsWith(t, errorOf(LoadIdentity(path, nil)), ErrKeyLocked)
	failsWith(t, errorOf(LoadIdentity(path, []byte("wrong"))), ErrKeyLocked)
	t.Setenv("TWINLEDGER_PASSPHRASE_FILE", fileWith(t, "sesame \r\n", 0o644))
	failsWith(t, errorOf(LoadIdentity(path, nil)), ErrKeyExposed)
	t.Setenv("TWINLEDGER_PASSPHRASE_FILE", fileWith(t, "sesame \r\n", 0o600))
	equal(t, Must(LoadIdentity(path, nil)).PublicKey(), testKey.Public().(ed25519.PublicKey))
}

type brokenSigner struct {
	ed25519.PrivateKey
	err error
}

func (s brokenSigner) Sign(io.Reader, []byte, crypto.SignerOpts) ([]byte, error) {
	return make([]byte, 64), s.err
}

func TestASignerMustMakeValidSignaturesOfEd25519(t *testing.T) {
	failsWith(t, errorOf(NewIdentity("a/b", Must(ecdsa.GenerateKey(elliptic.P256(), nil)))), ErrKeyUnsuitable)
	failsWith(t, errorOf(NewIdentity("a/b", ed25519.PrivateKey(testKey.Seed()))), ErrKeyUnsuitable)
	equal(t, Must(Must(NewIdentity("a/b", &testKey)).sign(nil)), ed25519.Sign(testKey, nil))
	failsWith(t, errorOf(Must(NewIdentity("a/b", brokenSigner{testKey, nil})).sign(nil)), ErrKeyUnavailable)
	cause := errors.New("PIN 1234 refused")
	err := errorOf(Must(NewIdentity("a/b", brokenSigner{testKey, cause})).sign(nil))
	equal(t, errors.Is(err, cause) && !strings.Contains(err.Error(), "1234"), true)
}

func TestABadProfileSaysWhatIsWrong(t *testing.T) {
	chain := fmt.Sprintf("chain_id = \"%064d\"\n", 0)
	node := "[[nodes]]\nid = \"a-1\"\nclient_address = \"h:1\"\npeer_address = \"h:2\"\n"
	for text, want := range map[string]string{
		node:                                    "chain_id must be 64 hex digits",
		chain:                                   "nodes must be a list of at least one",
		chain + node:                            "nodes[0].certificates must be a list of at least one",
		chain + node + "port = 1":               "unknown key nodes.port",
		chain + "INSECURE = true\n" + node:      "unknown key INSECURE",
		chain + node + "Certificates = []":      "unknown key nodes.Certificates",
		chain + "first_node = \"b-1\"\n" + node: `first_node is "b-1", which is no node's id`,
	} {
		failure := failsWith(t, errorOf(loadProfile(fileWith(t, text, 0o644))), ErrConfigInvalid)
		equal(t, errors.Unwrap(failure).Error(), want)
	}
	for pin, want := range map[string]string{"AA!A": "illegal base64", "AAAA": "no usable certificate for a-1"} {
		path := fileWith(t, chain+node+fmt.Sprintf("certificates = [%q]", pin), 0o644)
		_, err := Connect(t.Context(), Config{Profile: path, Identity: Must(NewIdentity("a/b", testKey))})
		equal(t, strings.Contains(failsWith(t, err, ErrConfigInvalid).Detail, want), true)
	}
	path := fileWith(t, chain+"insecure = true\nkey = \"my.key\"\n"+node, 0o644)
	equal(t, Must(loadProfile(path)).Key, filepath.Join(filepath.Dir(Must(filepath.EvalSymlinks(path))), "my.key"))
}

func TestAProfileMayNameAZoneAndTrustedMembers(t *testing.T) {
	top := fmt.Sprintf("chain_id = \"%064d\"\ninsecure = true\n", 0)
	node := "[[nodes]]\nid = \"a-1\"\nclient_address = \"h:1\"\npeer_address = \"h:2\"\n"
	p := Must(parseProfile(top + "zone = \"Europe/Berlin\"\ntrust = [\"maker\"]\n" + node))
	equal(t, p.Zone, "Europe/Berlin")
	equal(t, p.Trust, []string{"maker"})
	for _, line := range []string{"zone = 1\n", "trust = \"maker\"\n", "trust = [1]\n"} {
		failsWith(t, errorOf(loadProfile(fileWith(t, top+line+node, 0o644))), ErrConfigInvalid)
	}
}
