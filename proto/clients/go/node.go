package twinledger

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"

	pb "twinledger.example/twinledger/twinledgerv1"
)

const (
	tokenLifetime = time.Minute
	tokenRenewal  = tokenLifetime / 3 // the rest is left for clock skew
	notPinned     = "its certificate is not in the profile, or is not valid now"
)

// A node is the connection to one node. As the channel of the generated stubs, it adds a read token
// to each call and converts the errors.
type node struct {
	id, address, member string
	isOwn               bool // whether it belongs to the member of the client's identity
	isTrusted           bool // whether it may see any value, and is believed about what is private

	conn     *grpc.ClientConn
	ledger   pb.LedgerServiceClient
	twins    pb.TwinServiceClient
	identity *Identity
	chainID  []byte
	reached  atomic.Uint64 // a height that it is known to have executed

	stream      atomic.Pointer[stream]
	questions   questions
	sparedUntil atomic.Int64 // Unix microseconds; set when it fails to take a transaction

	tokensMu sync.Mutex
	tokens   map[string]token // by method
}

type token struct {
	issuedAtUs int64
	metadata   metadata.MD
}

// newNode prepares the connection; nothing is sent before the first call.
func newNode(trusted trustedNode, p *profile, identity *Identity) (*node, error) {
	options := []grpc.DialOption{
		grpc.WithNoProxy(),
		grpc.WithDisableRetry(), // the client retries by itself, at another node
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64 << 20)),
		// A node that lost power sends no FIN, and a killed one is back within seconds.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 20 * time.Second, Timeout: 10 * time.Second}),
		grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: 5 * time.Second, Backoff: backoff.Config{
			BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second,
		}}),
	}
	if pins := trusted.pins(); p.Insecure {
		options = append(options, grpc.WithTransportCredentials(insecure.NewCredentials()))
	} else if len(pins) > 0 {
		// The name tells the node which of its certificates to present.
		options = append(options, grpc.WithAuthority(pins[len(pins)-1].DNSNames[0]),
			grpc.WithTransportCredentials(credentials.NewTLS(pinnedTLS(pins))))
	} else {
		return nil, errorf(ErrConfigInvalid, "the profile has no usable certificate for %s; get a fresh one", trusted.ID)
	}
	conn, err := grpc.NewClient("passthrough:///"+url.PathEscape(trusted.ClientAddress), options...)
	if err != nil {
		return nil, errorf(ErrConfigInvalid, "node %s: %w", trusted.ID, err)
	}
	n := &node{id: trusted.ID, address: trusted.ClientAddress, conn: conn, identity: identity, chainID: p.ChainID}
	n.member = trusted.member()
	n.isOwn = strings.HasPrefix(identity.name, n.member+"/")
	n.isTrusted = n.isOwn || slices.Contains(p.Trust, n.member)
	n.ledger, n.twins, n.tokens = pb.NewLedgerServiceClient(n), pb.NewTwinServiceClient(n), map[string]token{}
	return n, nil
}

// pinnedTLS accepts exactly these certificates, in place of any authority's word.
func pinnedTLS(pins []*x509.Certificate) *tls.Config {
	return &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(state tls.ConnectionState) error {
		leaf, now := state.PeerCertificates[0], time.Now()
		if !slices.ContainsFunc(pins, leaf.Equal) || now.Before(leaf.NotBefore) || now.After(leaf.NotAfter) {
			return errors.New(notPinned)
		}
		return nil
	}}
}

func (n *node) String() string { return n.id + " at " + n.address }

// NewStream begins a call. If it fails, the node has seen no request.
func (n *node) NewStream(
	ctx context.Context, description *grpc.StreamDesc, method string, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	headers, err := n.token(method)
	if err != nil {
		return nil, err
	}
	// This replaces the caller's own metadata, which is not meant for other members' nodes.
	call, err := n.conn.NewStream(metadata.NewOutgoingContext(ctx, headers), description, method, options...)
	if err == nil {
		return call, nil
	}
	failure := rpcError(err, n)
	if strings.Contains(failure.Detail, notPinned) {
		failure = errorf(ErrCertificateMismatch, "%s: %s", n, notPinned)
	} else if strings.Contains(failure.Detail, "does not look like a TLS handshake") {
		failure = errorf(ErrTLSMissing, "%s", n)
	}
	return nil, failure.with(unreached)
}

// Invoke makes a call with one request and one response.
func (n *node) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	call, err := n.NewStream(ctx, &grpc.StreamDesc{}, method, options...)
	if err != nil {
		return err
	}
	if err = call.SendMsg(request); err == nil {
		err = call.RecvMsg(response)
	}
	if err != nil {
		return rpcError(err, n)
	}
	return nil
}

// protocolVersion is the newest protocol that this client knows. Every call announces it.
const protocolVersion = "3"

func (n *node) token(method string) (metadata.MD, error) {
	n.tokensMu.Lock()
	defer n.tokensMu.Unlock()
	// By the wall clock, as the node judges it. The monotonic clock stands still while a laptop sleeps.
	nowUs := time.Now().UnixMicro()
	if ageUs := nowUs - n.tokens[method].issuedAtUs; ageUs < 0 || ageUs > tokenRenewal.Microseconds() {
		chainID := n.chainID
		if method == pb.ConsortiumService_GetConsortium_FullMethodName {
			chainID = nil // so that a node of another chain can say which one it serves
		}
		raw, err := readToken(n.identity, chainID, n.id, method, nowUs)
		if err != nil {
			return nil, err
		}
		headers := metadata.Pairs("twinledger-read-token-bin", string(raw), "twinledger-protocol", protocolVersion)
		n.tokens[method] = token{nowUs, headers}
	}
	return n.tokens[method].metadata, nil
}

func readToken(identity *Identity, chainID []byte, nodeID, method string, nowUs int64) ([]byte, error) {
	body, err := Marshal(&pb.ReadTokenBody{
		ChainId: chainID, Node: nodeID, Method: method, Identity: identity.name,
		IssuedAtUs: nowUs, ExpiresAtUs: nowUs + tokenLifetime.Microseconds(),
	})
	if err != nil {
		return nil, err
	}
	signature, err := identity.sign(inDomain("read-token", body))
	if err != nil {
		return nil, err
	}
	return Marshal(&pb.ReadToken{Body: body, Signature: signature})
}
