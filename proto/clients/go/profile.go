package twinledger

import (
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
)

// A profile names a chain and the nodes that a client trusts (docs/formats, "Profile").
type profile struct {
	ChainID   hexBytes `toml:"chain_id"`
	FirstNode string   `toml:"first_node"`
	Height    uint64
	Key       string
	Insecure  bool
	Trust     []string // other members whose nodes may see any value
	Zone      string   // of times that state none; a time.Time always does
	Nodes     []trustedNode
}

type trustedNode struct {
	ID            string
	ClientAddress string `toml:"client_address"`
	PeerAddress   string `toml:"peer_address"`
	Certificates  []base64Bytes
}

// member returns the node's member. The ledger allows a node no other id than MEMBER-SUFFIX.
func (n trustedNode) member() string {
	member, _, _ := strings.CutLast(n.ID, "-")
	return member
}

type base64Bytes []byte

func (b *base64Bytes) UnmarshalText(text []byte) (err error) {
	*b, err = base64.StdEncoding.AppendDecode(nil, text)
	return err
}

// isLowerCase guards the keys of files, which Go's decoders would match to fields in any case.
var isLowerCase = whole(`[a-z_.]+`)

func loadProfile(path string) (*profile, error) {
	if path == "" {
		return nil, errorf(ErrBadRequest, "Config.Profile must name a profile file")
	}
	text, _, err := readText(path, 1<<24)
	if err != nil {
		return nil, err
	}
	p, err := parseProfile(text)
	if err != nil {
		return nil, errorf(ErrConfigInvalid, "%s is not a valid profile: %w", path, err)
	}
	if p.Key != "" && !filepath.IsAbs(p.Key) {
		if target, err := filepath.EvalSymlinks(path); err == nil {
			path = target
		}
		p.Key = filepath.Join(filepath.Dir(path), p.Key)
	}
	return p, nil
}

func parseProfile(text string) (*profile, error) {
	p := &profile{}
	keys, err := toml.Decode(text, p)
	miscased := slices.DeleteFunc(slices.Clone(keys.Keys()), func(key toml.Key) bool { return isLowerCase(key.String()) })
	unknown := append(keys.Undecoded(), miscased...)
	switch {
	case err != nil:
		return nil, err
	case len(unknown) > 0:
		return nil, fmt.Errorf("unknown key %s", unknown[0])
	case len(p.ChainID) != 32:
		return nil, errors.New("chain_id must be 64 hex digits")
	case len(p.Nodes) == 0:
		return nil, errors.New("nodes must be a list of at least one")
	case p.FirstNode != "" && !slices.ContainsFunc(p.Nodes, func(n trustedNode) bool { return n.ID == p.FirstNode }):
		return nil, fmt.Errorf("first_node is %q, which is no node's id", p.FirstNode)
	}
	for i, n := range p.Nodes {
		if n.ID == "" || n.ClientAddress == "" || n.PeerAddress == "" {
			return nil, fmt.Errorf("nodes[%d] needs id, client_address and peer_address", i)
		} else if len(n.Certificates) == 0 && !p.Insecure {
			return nil, fmt.Errorf("nodes[%d].certificates must be a list of at least one", i)
		}
	}
	return p, nil
}

// pins returns the usable certificates, the newest last. The ledger does not inspect certificates,
// so one member's bad one must not keep a client from the other members' nodes.
func (n trustedNode) pins() (pins []*x509.Certificate) {
	for _, der := range n.Certificates {
		if pin, err := x509.ParseCertificate(der); err == nil && len(pin.DNSNames) > 0 {
			pins = append(pins, pin)
		}
	}
	return pins
}
