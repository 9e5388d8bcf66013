package harness

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"
)

// Certificates holds a CA and one certificate that all members and clients share. The Renew method
// replaces that certificate while the members run, and the members must load the new one without a
// restart.
type Certificates struct {
	Client *tls.Config // The configuration of a client that presents the certificate.

	dir    string
	hosts  []string
	ca     *x509.Certificate
	caKey  *ecdsa.PrivateKey
	serial int64
}

// NewCertificates creates a CA and a certificate for the given addresses and host names, and writes them to dir.
func NewCertificates(dir string, hosts []string) (*Certificates, error) {
	c := &Certificates{dir: dir, hosts: hosts, serial: 1}
	if err := os.MkdirAll(dir, 0700); err != nil {
		return nil, err
	}
	var err error
	if c.caKey, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		return nil, err
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test authority"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0), IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &c.caKey.PublicKey, c.caKey)
	if err != nil {
		return nil, err
	}
	if c.ca, err = x509.ParseCertificate(der); err != nil {
		return nil, err
	}
	if err := writePem(c.Path("ca"), "CERTIFICATE", der); err != nil {
		return nil, err
	}
	if err := c.Renew(); err != nil {
		return nil, err
	}
	c.Client, err = tlsConfig(c.Path("cert"), c.Path("key"), c.Path("ca"))
	return c, err
}

func writePem(path, kind string, der []byte) error {
	// Rename the file into place, so that a running member reads either the old or the new content.
	if err := os.WriteFile(path+".new", pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// Renew issues a new certificate and writes it to disk. It keeps the private key, so a member that
// reloads its files at any moment finds a certificate and a key that match.
func (c *Certificates) Renew() error {
	c.serial++
	path := c.Path("key")
	var key *ecdsa.PrivateKey
	if old, err := os.ReadFile(path); err == nil {
		block, _ := pem.Decode(old)
		if key, err = x509.ParseECPrivateKey(block.Bytes); err != nil {
			return err
		}
	} else {
		if key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
			return err
		}
		der, err := x509.MarshalECPrivateKey(key)
		if err != nil {
			return err
		}
		if err := writePem(path, "EC PRIVATE KEY", der); err != nil {
			return err
		}
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(c.serial), Subject: pkix.Name{CommonName: "member"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 1, 0),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}}
	for _, host := range c.hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, c.ca, &key.PublicKey, c.caKey)
	if err != nil {
		return err
	}
	return writePem(c.Path("cert"), "CERTIFICATE", der)
}

// Sign returns a certificate for the public key, in DER, that the CA has issued from the template.
func (c *Certificates) Sign(template *x509.Certificate, public any) ([]byte, error) {
	return x509.CreateCertificate(rand.Reader, template, c.ca, public, c.caKey)
}

// Path returns the path of the PEM file "ca", "cert" or "key".
func (c *Certificates) Path(name string) string { return filepath.Join(c.dir, name+".pem") }

// Flags returns the server flags that require mutual TLS from clients and peers.
func (c *Certificates) Flags() []string {
	cert, key, ca := c.Path("cert"), c.Path("key"), c.Path("ca")
	return []string{"--cert-file", cert, "--key-file", key, "--trusted-ca-file", ca, "--client-cert-auth",
		"--peer-cert-file", cert, "--peer-key-file", key, "--peer-trusted-ca-file", ca, "--peer-client-cert-auth"}
}

// tlsConfig returns the configuration of a client that presents a certificate.
func tlsConfig(cert, key, ca string) (*tls.Config, error) {
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		return nil, err
	}
	pem, err := os.ReadFile(ca)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(pem)
	return &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: pool, MinVersion: tls.VersionTLS12}, nil
}
