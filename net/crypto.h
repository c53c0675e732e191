/* What the files that use OpenSSL share: secret.c, badge.c and tls.c. */
#ifndef PAXFS_NET_CRYPTO_H
#define PAXFS_NET_CRYPTO_H

#include <openssl/err.h>
#include <openssl/hmac.h>
#include <openssl/ssl.h>

#include "net/guard.h"

/* clang-format off */
#define OPENSSL_FUNCTIONS(X) \
	X(ASN1_INTEGER_set) X(ASN1_TIME_set_string) X(BIO_clear_flags) X(BIO_get_data) \
	X(BIO_get_new_index) X(BIO_meth_new) X(BIO_meth_set_ctrl) X(BIO_meth_set_read_ex) \
	X(BIO_meth_set_write_ex) X(BIO_new) X(BIO_set_data) X(BIO_set_flags) X(ERR_clear_error) \
	X(ERR_error_string_n) X(ERR_get_error) X(EVP_PKEY_free) X(EVP_PKEY_get_id) \
	X(EVP_PKEY_get_raw_public_key) X(EVP_PKEY_new_raw_private_key) \
	X(EVP_PKEY_new_raw_public_key) X(EVP_sha256) X(HMAC) X(OPENSSL_init_crypto) \
	X(OPENSSL_sk_value) X(SSL_CTX_clear_options) X(SSL_CTX_ctrl) X(SSL_CTX_free) X(SSL_CTX_new) \
	X(SSL_CTX_set_cert_verify_callback) X(SSL_CTX_set_ciphersuites) X(SSL_CTX_set_num_tickets) \
	X(SSL_CTX_set_options) X(SSL_CTX_set_recv_max_early_data) X(SSL_CTX_set_verify) \
	X(SSL_CTX_use_PrivateKey) X(SSL_CTX_use_certificate) X(SSL_alloc_buffers) X(SSL_ctrl) \
	X(SSL_do_handshake) X(SSL_free) X(SSL_free_buffers) X(SSL_get0_peer_certificate) \
	X(SSL_get_peer_cert_chain) X(SSL_get_shutdown) X(SSL_is_server) X(SSL_key_update) X(SSL_new) \
	X(SSL_pending) X(SSL_read_ex) X(SSL_set_accept_state) X(SSL_set_bio) \
	X(SSL_set_connect_state) X(SSL_write_ex) X(TLS_method) X(X509_NAME_add_entry_by_NID) \
	X(X509_NAME_get_text_by_NID) X(X509_free) X(X509_get0_pubkey) X(X509_get_issuer_name) \
	X(X509_get_serialNumber) X(X509_get_subject_name) X(X509_getm_notAfter) \
	X(X509_getm_notBefore) X(X509_new) X(X509_set_pubkey) X(X509_sign) X(X509_verify)
/* clang-format on */

/* Linking OpenSSL would add 2 ms to the start of every command, also of those that use no key. */
#define OPENSSL_POINTER(name) typeof (&(name))(name);
extern struct openssl_library {
	OPENSSL_FUNCTIONS(OPENSSL_POINTER)
} openssl;
#undef OPENSSL_POINTER

void crypto_start(void); /* fills `openssl`, or ends the process; from any thread */

/* Ends the process unless @ok: for steps that only a lack of memory or a broken library can fail. */
void crypto_must(bool ok);

EVP_PKEY *secret_pair(const struct net_secret *s); /* starts OpenSSL; the caller owns the result */

SSL_CTX *badge_context(const struct net_badge *b); /* borrowed; any thread */

/* Fills in key and signer from the other end's certificate. False: it holds no Ed25519 key. */
bool badge_read(X509 *certificate, struct net_who *who);

#endif
