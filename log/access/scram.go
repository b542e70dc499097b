package access

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"strconv"
	"strings"
)

// scramServer is the server's side of one SCRAM exchange (RFC 5802).
//
//	client: n,,n=USER,r=NONCE                      server: r=NONCE+OURS,s=SALT,i=ITERATIONS
//	client: c=HEADER+BINDING,r=NONCE+OURS,p=PROOF  server: v=SIGNATURE
type scramServer struct {
	mechanism Mechanism
	// user is the user that authenticates. If named is set, the protocol has supplied it, and the name in the client's message is ignored.
	user  string
	named bool
	// binding is the certificate's hash that the connection can be bound to, nil: none; bound: the client has chosen to do so.
	binding []byte
	bound   bool

	credential Credential
	exists     bool   // false if the user is unknown and the credential is made up
	header     string // of the client's first message: flag of channel binding, authorization identity
	first      string // the client's first message without its header
	nonce      string
	challenge  string // ours
}

// userName undoes the escapes of a name in a message (RFC 5802, section 5.1).
var userName = strings.NewReplacer("=2C", ",", "=3D", "=")

// boundTo is the flag of the only channel binding that there is (RFC 5929, section 4).
const boundTo = "p=tls-server-end-point"

// takes reports whether the client's channel binding flag is acceptable. "y" means that the client supports binding and saw no offer of it.
// If the server has offered it, an attacker has removed the offer.
func (s *scramServer) takes(flag string) bool {
	if s.bound {
		return flag == boundTo && s.binding != nil
	}
	return flag == "n" || flag == "y" && s.binding == nil
}

// begin reads the client's first message and returns the challenge. ok is false if the message is invalid. For an unknown user, lookup
// returns a made-up credential and false, and the exchange fails only in end.
func (s *scramServer) begin(message string, lookup func(user string) (Credential, bool)) (challenge string, ok bool) {
	flag, rest, _ := strings.Cut(message, ",")
	identity, rest, _ := strings.Cut(rest, ",")
	fields := strings.Split(rest, ",")
	if !s.takes(flag) || len(fields) < 2 {
		return "", false
	}
	s.header, s.first = flag+","+identity+",", rest
	name, isName := strings.CutPrefix(fields[0], "n=")
	nonce, isNonce := strings.CutPrefix(fields[1], "r=")
	if !s.named {
		s.user = userName.Replace(name)
	}
	authorized, named := strings.CutPrefix(identity, "a=")
	switch {
	case !isName, !isNonce, nonce == "":
		return "", false
	case identity != "" && (!named || userName.Replace(authorized) != s.user):
		return "", false // A user may not act as another user.
	}
	s.credential, s.exists = lookup(s.user)
	s.nonce = nonce + rand.Text()
	s.challenge = "r=" + s.nonce + ",s=" + base64.StdEncoding.EncodeToString(s.credential.Salt) + ",i=" + strconv.Itoa(s.credential.Iterations)
	return s.challenge, true
}

// end checks the client's proof and gives ours.
func (s *scramServer) end(message string) (final string, ok bool) {
	at := strings.LastIndex(message, ",p=")
	if at < 0 {
		return "", false
	}
	unproven := message[:at]
	proof, err := base64.StdEncoding.DecodeString(message[at+len(",p="):])
	fields := strings.Split(unproven, ",")
	if err != nil || len(proof) != s.mechanism.hash()().Size() || len(fields) < 2 {
		return "", false
	}
	header := s.header
	if s.bound {
		header += string(s.binding)
	}
	binding, nonce := fields[0], fields[1]
	// librdkafka before 2.6.1 repeats its own nonce before the combined nonce, so only the end is compared. The proof covers all of it.
	hasNonce := strings.HasPrefix(nonce, "r=") && strings.HasSuffix(nonce, s.nonce)
	if binding != "c="+base64.StdEncoding.EncodeToString([]byte(header)) || !hasNonce {
		return "", false
	}
	signed := s.first + "," + s.challenge + "," + unproven
	// The proof is the client's key, hidden under a signature that only a holder of the stored key can compute.
	key := make([]byte, len(proof))
	for _, k := range s.credential.keys() {
		subtle.XORBytes(key, proof, keyed(s.mechanism, k.StoredKey, signed))
		stored := s.mechanism.hash()()
		stored.Write(key)
		if hmac.Equal(stored.Sum(nil), k.StoredKey) && s.exists {
			return "v=" + base64.StdEncoding.EncodeToString(keyed(s.mechanism, k.ServerKey, signed)), true
		}
	}
	return "", false
}
