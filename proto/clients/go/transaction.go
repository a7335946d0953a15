package twinledger

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	pb "twinledger.example/twinledger/twinledgerv1"
)

const (
	defaultLifetime     = 5 * time.Minute // every consortium allows twice that
	defaultCommandTime  = 30 * time.Second
	transactionBytesMax = 1 << 20
	groupSizeMax        = 64
	// With the longest signature of a group, a larger body might exceed a consortium's limit.
	groupedBytesMax = 32768 - 265
)

// A TransactionID is the hash of a transaction's body.
type TransactionID [32]byte

func (id TransactionID) String() string { return hex.EncodeToString(id[:]) }

// A Transaction is signed once, and sent as often as necessary. It takes effect at most once.
type Transaction struct {
	id          TransactionID
	body        []byte // until it is signed
	raw         []byte
	expiresAtUs int64
	values      plainValues
	targets     []target // one for each operation
	labels      []string // of a draft's new twins, if they may be short names
	mayEndKeys  bool     // its own effect may make nodes refuse its sender
	// open counts the deliveries that were not refused, so that a node may have it. A delivery counts
	// from before it starts, and only a refusal by the very node it went to cancels it.
	open atomic.Int64
}

// ID returns the transaction's id.
func (t *Transaction) ID() TransactionID { return t.id }

// Bytes returns the signed bytes. Store them to send the transaction again after a restart.
func (t *Transaction) Bytes() []byte { return bytes.Clone(t.raw) }

// ParseTransaction reads the result of Transaction.Bytes. It assumes that they have been sent before.
func ParseTransaction(raw []byte) (*Transaction, error) {
	signed, body := &pb.SignedTransaction{}, &pb.TransactionBody{}
	if proto.Unmarshal(raw, signed) != nil || proto.Unmarshal(signed.Body, body) != nil || len(signed.Signatures) == 0 {
		return nil, errorf(ErrMalformed, "these bytes are no signed transaction")
	}
	t, err := newTransaction(body)
	if err != nil {
		return nil, err
	} else if t.attach(signed.Signatures...); !bytes.Equal(t.raw, raw) {
		return nil, errorf(ErrMalformed, "this transaction is not in the ledger's one form; encode it with Marshal")
	}
	t.open.Store(1)
	return t, nil
}

// SignOptions are the options of Ledger.Sign.
type SignOptions struct {
	// Authors are all who sign, by default the client's identity. The first one's member owns new twins.
	Authors []*Identity
	// Lifetime is how long the transaction can take effect, by default five minutes.
	Lifetime time.Duration
	// Public shows the values to every member for ever. A twin that has or had private data needs it for
	// a new property or series, an erased path, and samples under the name of a private property.
	// It is implied if every operation is Public.
	Public bool
}

// publicSalt begins the salt of a transaction that is declared public.
const publicSalt = "PUB!"

func isNotPublic(operation Operation) bool {
	update, _ := operation.(Update)
	record, _ := operation.(Record)
	return !update.Public && !record.Public
}

// Sign builds and signs a transaction, whose operations succeed or fail together. It sends nothing,
// and so fits no value to a model.
func (l *Ledger) Sign(options SignOptions, operations ...Operation) (*Transaction, error) {
	if len(options.Authors) == 0 {
		options.Authors = []*Identity{l.identity}
	}
	t, err := l.draft(options, operations)
	if err != nil {
		return nil, err
	} else if err := t.sign(options.Authors...); err != nil {
		return nil, err
	}
	return t, nil
}

// draft builds a transaction that lacks only its signatures.
func (l *Ledger) draft(options SignOptions, operations []Operation) (*Transaction, error) {
	lifetime := cmp.Or(options.Lifetime, defaultLifetime)
	if len(operations) == 0 {
		return nil, errorf(ErrNoOperations, "")
	} else if slices.Contains(options.Authors, nil) || lifetime < time.Millisecond {
		return nil, errorf(ErrBadRequest, "an author is nil, or the lifetime is less than a millisecond")
	}
	body := &pb.TransactionBody{ChainId: l.chainID, ExpiresAtUs: l.Now().Add(lifetime).UnixMicro()}
	body.Salt = make([]byte, 16)
	rand.Read(body.Salt)
	if options.Public || !slices.ContainsFunc(operations, isNotPublic) {
		copy(body.Salt, publicSalt)
	}
	for _, author := range options.Authors {
		body.Authors = append(body.Authors, &pb.Author{Identity: author.name, PublicKey: author.publicKey, Suite: 1})
	}
	var labels []string
	for _, operation := range operations {
		if operation == nil {
			return nil, errorf(ErrBadRequest, "an operation is nil")
		} else if command, ok := operation.(Command); ok && command.Deadline.IsZero() {
			command.Deadline = l.Now().Add(defaultCommandTime)
			operation = command
		}
		message, err := operation.Message()
		if err != nil {
			return nil, err
		}
		message, label := withoutLabelPrefix(message)
		if label != "" {
			labels = append(labels, label)
		}
		body.Operations = append(body.Operations, message)
	}
	if err := checkObserved(body.Operations, l.Now()); err != nil {
		return nil, err
	}
	if !l.allowsImplausible {
		if err := checkPlausible(body.Operations); err != nil {
			return nil, err
		}
	}
	t, err := newTransaction(body)
	if err == nil {
		t.labels = labels
	}
	return t, err
}

// checkObserved refuses a time in the wrong unit or year. The ledger would keep it, and count every
// later value as late.
func checkObserved(operations []*pb.Operation, now time.Time) error {
	for _, operation := range operations {
		if kind := kindOf(operation); kind != nil {
			m, ok := operation.ProtoReflect().Get(kind).Message().Interface().(interface{ GetObservedAtUs() int64 })
			if ok && m.GetObservedAtUs() > now.Add(366*24*time.Hour).UnixMicro() {
				return errorf(ErrBadSampleTime, "it was observed in the year %d", timeOf(m.GetObservedAtUs()).Year())
			}
		}
		if err := checkObserved(operation.GetAskApproval().GetOperations(), now); err != nil {
			return err
		}
	}
	return nil
}

func newTransaction(body *pb.TransactionBody) (*Transaction, error) {
	raw, err := Marshal(body)
	if err != nil {
		return nil, err
	} else if size := len(raw) + 4 + 66*len(body.Authors); size > transactionBytesMax {
		return nil, errorf(ErrTooLarge, "%d of %d bytes, the protocol's hard limit", size, transactionBytesMax)
	}
	t := &Transaction{id: sha256.Sum256(inDomain("transaction", raw)), body: raw, expiresAtUs: body.ExpiresAtUs}
	t.values = plainValuesOf(body.Operations, bytes.HasPrefix(body.Salt, []byte(publicSalt)))
	for _, operation := range body.Operations {
		t.targets = append(t.targets, targetOf(operation))
		switch operation.GetKind().(type) {
		case *pb.Operation_RevokeIdentity, *pb.Operation_RotateKey, *pb.Operation_Propose, *pb.Operation_Vote,
			*pb.Operation_Approve:
			t.mayEndKeys = true
		}
	}
	return t, nil
}

func (t *Transaction) sign(authors ...*Identity) (err error) {
	signatures := make([][]byte, len(authors))
	for i, author := range authors {
		if signatures[i], err = author.sign(inDomain("sign-transaction", t.body)); err != nil {
			return err
		}
	}
	t.attach(signatures...)
	return nil
}

func (t *Transaction) attach(signatures ...[]byte) {
	t.raw, t.body = Must(Marshal(&pb.SignedTransaction{Body: t.body, Signatures: signatures})), nil
}

// signTogether signs up to groupSizeMax drafts of one author with one signature, which spares every
// node all checks but one.
func signTogether(author *Identity, drafts []*Transaction) error {
	var group []*Transaction
	var ids []TransactionID
	for _, t := range drafts {
		if len(t.body) <= groupedBytesMax {
			group, ids = append(group, t), append(ids, t.id)
		} else if err := t.sign(author); err != nil {
			return err
		}
	}
	if len(group) == 0 {
		return nil
	} else if len(group) == 1 {
		return group[0].sign(author)
	}
	signatures, err := signGroup(author, ids)
	for i, signature := range signatures {
		group[i].attach(signature)
	}
	return err
}

// signGroup signs the root of a tree over the ids, and returns that signature with each one's path.
func signGroup(author *Identity, ids []TransactionID) ([][]byte, error) {
	level, signatures := make([][32]byte, len(ids)), make([][]byte, len(ids))
	for i, id := range ids {
		level[i] = sha256.Sum256(slices.Concat([]byte{0}, id[:]))
	}
	for depth := 0; len(level) > 1; depth++ {
		for i := range ids {
			if sibling := i>>depth ^ 1; sibling < len(level) {
				signatures[i] = append(signatures[i], level[sibling][:]...)
			}
		}
		var above [][32]byte
		for pair := range slices.Chunk(level, 2) {
			if len(pair) == 2 { // an odd last one moves up unchanged
				slices.SortFunc(pair, func(a, b [32]byte) int { return bytes.Compare(a[:], b[:]) })
				pair[0] = sha256.Sum256(slices.Concat([]byte{1}, pair[0][:], pair[1][:]))
			}
			above = append(above, pair[0])
		}
		level = above
	}
	signature, err := author.sign(inDomain("sign-group", level[0][:]))
	if err != nil {
		return nil, err
	}
	for i, path := range signatures {
		signatures[i] = slices.Concat([]byte{2}, signature, path)
	}
	return signatures, nil
}

// inDomain prefixes bytes, so that those made for one purpose are never valid for another.
func inDomain(domain string, message []byte) []byte {
	return append([]byte("twinledger/v1/"+domain+"\x00"), message...)
}
