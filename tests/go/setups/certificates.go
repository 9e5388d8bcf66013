// This file issues certificates in the shapes that the usual tools give them, and delivers them to the members.

package main

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"maps"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"
)

const (
	peerName     = "etcd-peer"       // The common name that --peer-cert-allowed-cn demands.
	peerHostname = "peers." + domain // The name that --peer-cert-allowed-hostname demands.
	year         = 365 * 24 * time.Hour
)

type credential struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// An authority signs certificates with its root, or with an intermediate if it has one.
type authority struct {
	root         credential
	intermediate *credential
}

// pki holds the authorities of a cluster by their role, which is "peer" or "client". Both may be the same.
type pki struct {
	setup
	authorities map[string]*authority
	trusted     map[string][]*authority  // The contents of the CA files.
	leafKeys    map[string]crypto.Signer // By type. Leaves share their keys, because RSA keys are slow to make.
	leftovers   []byte                   // Certificates in the CA files that nobody needs.
}

func newPKI(s setup) *pki {
	p := &pki{setup: s, trusted: map[string][]*authority{}, leafKeys: map[string]crypto.Signer{}}
	p.authorities = p.newAuthorities()
	p.trust(p.authorities)
	if s.is("trust", "bundle") {
		root := p.authorities["client"].root
		expired := p.sign(*root.cert, root.key, nil, -time.Minute)
		p.leftovers = slices.Concat(encodeCertificate(expired.cert), encodeCertificate(p.signCA("another", newKey("p256"), nil, nil).cert))
	}
	return p
}

// keyType returns the type of the n-th key.
func (p *pki) keyType(n int) string {
	if p.is("keys", "mixed") {
		return []string{"rsa", "p256", "ed25519"}[n%3]
	}
	return p.setup["keys"]
}

func newKey(kind string) crypto.Signer {
	switch kind {
	case "rsa":
		return get(rsa.GenerateKey(rand.Reader, 2048))
	case "p256":
		return get(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	}
	_, key, err := ed25519.GenerateKey(rand.Reader)
	must(err)
	return key
}

// sign completes the template and signs it. A nil issuer makes a self-signed certificate.
func (p *pki) sign(template x509.Certificate, key crypto.Signer, issuer *credential, life time.Duration) credential {
	template.SerialNumber = get(rand.Int(rand.Reader, big.NewInt(1<<62)))
	template.NotBefore, template.NotAfter = time.Now().Add(-5*time.Minute), time.Now().Add(life)
	template.BasicConstraintsValid = true
	if issuer == nil {
		issuer = &credential{&template, key}
	}
	if p.is("certs", "openssl") {
		template.ExtraExtensions = []pkix.Extension{identifierWithSerial(issuer.cert)}
	}
	der := get(x509.CreateCertificate(rand.Reader, &template, issuer.cert, key.Public(), issuer.key))
	return credential{get(x509.ParseCertificate(der)), key}
}

// identifierWithSerial returns what OpenSSL writes for "authorityKeyIdentifier=keyid,issuer:always".
func identifierWithSerial(root *x509.Certificate) pkix.Extension {
	const directoryName = 4
	name := asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: directoryName, IsCompound: true,
		Bytes: get(asn1.Marshal(root.Subject.ToRDNSequence()))}
	value := struct {
		ID     []byte          `asn1:"tag:0"`
		Issuer []asn1.RawValue `asn1:"tag:1"`
		Serial *big.Int        `asn1:"tag:2"`
	}{root.SubjectKeyId, []asn1.RawValue{name}, root.SerialNumber}
	return pkix.Extension{Id: asn1.ObjectIdentifier{2, 5, 29, 35}, Value: get(asn1.Marshal(value))}
}

func (p *pki) subject(commonName string) pkix.Name {
	if p.is("certs", "cfssl", "openssl") {
		return pkix.Name{CommonName: commonName, Country: []string{"DE"}, Locality: []string{"Köln"}, Organization: []string{"Example"}}
	}
	return pkix.Name{CommonName: commonName}
}

func (p *pki) signCA(name string, key crypto.Signer, identifier []byte, issuer *credential) credential {
	template := x509.Certificate{Subject: p.subject(name), IsCA: true, SubjectKeyId: identifier,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment}
	switch p.setup["certs"] {
	case "kubeadm":
		template.DNSNames = []string{name}
	case "cfssl":
		template.KeyUsage, template.MaxPathLen = x509.KeyUsageCertSign|x509.KeyUsageCRLSign, 2
	case "openssl":
		template.KeyUsage = 0
	}
	return p.sign(template, key, issuer, 10*year)
}

// newAuthorities returns authorities with new keys. Their names are always the same, as they are with kubeadm.
func (p *pki) newAuthorities() map[string]*authority {
	create := func(name string) *authority {
		key := newKey(p.keyType(0))
		identifier := sha1.Sum(get(x509.MarshalPKIXPublicKey(key.Public())))
		a := &authority{root: p.signCA(name, key, identifier[:], nil)}
		if p.is("certs", "cert-manager") {
			a.intermediate = new(p.signCA(name+"-issuer", newKey(p.keyType(1)), nil, &a.root))
		}
		return a
	}
	first := create("etcd-ca")
	if p.is("certs", "two-cas") {
		return map[string]*authority{"client": first, "peer": create("etcd-peer-ca")}
	}
	return map[string]*authority{"client": first, "peer": first}
}

// trust sets the contents of the CA files.
func (p *pki) trust(generations ...map[string]*authority) {
	clear(p.trusted)
	for _, authorities := range generations {
		for role, a := range authorities {
			p.trusted[role] = append(p.trusted[role], a)
		}
	}
}

// renewRoots signs each root again with its own key. That gives it another serial number.
func (p *pki) renewRoots(newIdentifier bool) {
	for _, a := range slices.Compact(slices.Collect(maps.Values(p.authorities))) {
		identifier := a.root.cert.SubjectKeyId
		if newIdentifier {
			hash := sha256.Sum256(a.root.cert.RawSubjectPublicKeyInfo)
			identifier = hash[:20]
		}
		a.root = p.signCA(a.root.cert.Subject.CommonName, a.root.key, identifier, nil)
	}
}

// issue returns the PEM files of a leaf. `number` selects the type of its key.
func (p *pki) issue(role string, number int, template x509.Certificate) (chain, key []byte) {
	kind, a := p.keyType(number), p.authorities[role]
	if p.leafKeys[kind] == nil {
		p.leafKeys[kind] = newKey(kind)
	}
	template.KeyUsage = x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment
	issuer, life := &a.root, year
	var rest []byte
	switch p.setup["certs"] {
	case "cert-manager":
		issuer, life, rest = a.intermediate, year/4, encodeCertificate(a.intermediate.cert)
	case "openssl": // People often append the root.
		rest, template.KeyUsage = encodeCertificate(a.root.cert), 0
	}
	leaf := p.sign(template, p.leafKeys[kind], issuer, life)
	return append(encodeCertificate(leaf.cert), rest...), p.encodeKey(leaf.key)
}

func encodeCertificate(cert *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})
}

func (p *pki) encodeKey(key crypto.Signer) []byte {
	block := &pem.Block{Type: "PRIVATE KEY", Bytes: get(x509.MarshalPKCS8PrivateKey(key))}
	if !p.is("certs", "openssl") {
		switch key := key.(type) {
		case *rsa.PrivateKey:
			block = &pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}
		case *ecdsa.PrivateKey:
			block = &pem.Block{Type: "EC PRIVATE KEY", Bytes: get(x509.MarshalECPrivateKey(key))}
		}
	}
	return pem.EncodeToMemory(block)
}

// memberTemplate returns the names in a certificate of the member.
func (p *pki) memberTemplate(m *member, all []*member) x509.Certificate {
	template, named := x509.Certificate{Subject: p.subject(m.dnsName)}, []*member{m}
	switch {
	case p.is("allowed", "cn") || p.is("sans", "shared"):
		template.Subject = p.subject(peerName)
	case p.is("certs", "cert-manager"):
		template.Subject = pkix.Name{}
	}
	if p.is("sans", "shared") {
		named = all
	}
	for _, one := range named {
		template.DNSNames = append(template.DNSNames, one.dnsName, "localhost")
		for _, address := range []string{one.host.ipv4, one.host.ipv6, localHost.ipv4, localHost.ipv6} {
			template.IPAddresses = append(template.IPAddresses, net.ParseIP(address))
		}
	}
	switch p.setup["sans"] {
	case "ip":
		template.DNSNames = nil
	case "dns":
		template.IPAddresses = nil
	case "wildcard":
		template.DNSNames, template.IPAddresses = []string{"*." + domain}, nil
	}
	if p.usesSRV() && p.is("trust", "system") { // etcd then expects the discovery domain in the certificates of its peers.
		template.DNSNames = append(template.DNSNames, domain)
	}
	if p.is("allowed", "hostname") {
		template.DNSNames = append(template.DNSNames, peerHostname)
	}
	return template
}

// leafFiles issues the member's certificates. The file of a role serves both directions, except with "one-usage".
func (p *pki) leafFiles(m *member, all []*member) map[string][]byte {
	files, template := map[string][]byte{}, p.memberTemplate(m, all)
	for role := range p.authorities {
		add := func(name string, usages ...x509.ExtKeyUsage) {
			template.ExtKeyUsage = usages
			chain, key := p.issue(role, m.number, template)
			if p.is("pem", "combined") {
				chain = slices.Concat(key, chain)
			}
			files[name+".crt"], files[name+".key"] = p.style(chain), p.style(key)
		}
		switch p.setup["certs"] {
		case "one-usage":
			add(role, x509.ExtKeyUsageServerAuth)
			add(role+"-out", x509.ExtKeyUsageClientAuth)
		case "openssl":
			add(role)
		default:
			add(role, x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth)
		}
	}
	return files
}

// style rewrites a PEM file as "openssl pkcs12" or an editor on Windows would.
func (p *pki) style(text []byte) []byte {
	switch p.setup["pem"] {
	case "annotated":
		return bytes.ReplaceAll(text, []byte("-----BEGIN"), []byte("\nBag Attributes\n    friendlyName: etcd\n-----BEGIN"))
	case "crlf":
		return bytes.TrimSpace(bytes.ReplaceAll(text, []byte("\n"), []byte("\r\n")))
	}
	return text
}

// caFiles returns the CA file and the CRL of each role, and one file with all CAs.
func (p *pki) caFiles() map[string][]byte {
	files, all := map[string][]byte{}, []byte{}
	for role, authorities := range p.trusted {
		bundle := slices.Clone(p.leftovers)
		for _, a := range authorities {
			bundle = append(bundle, encodeCertificate(a.root.cert)...)
			if a.intermediate != nil && p.is("trust", "bundle") {
				bundle = append(bundle, encodeCertificate(a.intermediate.cert)...)
			}
		}
		files[role+"-ca.crt"], all = p.style(bundle), append(all, bundle...)
		if p.is("trust", "crl") {
			files[role+".crl"] = authorities[0].revocationList()
		}
	}
	files["all-ca.crt"] = p.style(all)
	return files
}

// revocationList returns a CRL that revokes a certificate which nobody uses.
func (a *authority) revocationList() []byte {
	signer := *a.root.cert
	signer.KeyUsage = x509.KeyUsageCRLSign
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now(), NextUpdate: time.Now().Add(year),
		RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: big.NewInt(1), RevocationTime: time.Now()}}}
	return get(x509.CreateRevocationList(rand.Reader, list, &signer, a.root.key))
}

// clientConfig returns the TLS settings of a client that gets its files now.
func (p *pki) clientConfig() *tls.Config {
	template := x509.Certificate{Subject: p.subject("root"), ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(p.caFiles()["client-ca.crt"])
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{get(tls.X509KeyPair(p.issue("client", 1, template)))}}
}

// deliver adds the files to the directory, or replaces them.
func (p *pki) deliver(dir string, files map[string][]byte) {
	must(os.MkdirAll(dir, 0o700))
	if p.is("files", "kubelet") {
		deliverLikeKubelet(dir, files)
		return
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		path := filepath.Join(dir, name)
		if p.is("files", "overwrite") {
			must(os.WriteFile(path, files[name], 0o600))
		} else {
			must(os.WriteFile(path+".new", files[name], 0o600))
			must(os.Rename(path+".new", path))
		}
	}
}

// deliverLikeKubelet writes a new directory, and switches all files at once by replacing the link ..data.
func deliverLikeKubelet(dir string, files map[string][]byte) {
	version, link := get(os.MkdirTemp(dir, "..version")), filepath.Join(dir, "..data")
	old, err := filepath.EvalSymlinks(link)
	if err == nil {
		must(os.CopyFS(version, os.DirFS(old)))
		defer func() { must(os.RemoveAll(old)) }()
	}
	for name, content := range files {
		must(os.WriteFile(filepath.Join(version, name), content, 0o600))
		if err := os.Symlink(fmt.Sprint("..data/", name), filepath.Join(dir, name)); !os.IsExist(err) {
			must(err)
		}
	}
	must(os.Symlink(filepath.Base(version), link+".new"))
	must(os.Rename(link+".new", link))
}
