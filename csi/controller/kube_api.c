#include "csi/controller/kube_api.h"

#include <curl/curl.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/env.h"
#include "base/err.h"
#include "base/logger.h"
#include "base/mem.h"
#include "base/mono_clock.h"
#include "csi/controller/kube_object.h"

#define TIMEOUT_S  30L
#define STREAM_S   75L /* finds a hung server; keepalives find a dead machine sooner */
#define TOKEN_SIZE 16384u
#define ANSWER_MAX (256u << 20) /* bytes; a listed object has about 2 KiB */

int kube_api_open(struct kube_api *api, const struct csi_config *c, struct msg *m)
{
	const char *host = getenv("KUBERNETES_SERVICE_HOST");
	const char *port = getenv("KUBERNETES_SERVICE_PORT");

	if (c->api_server && strncmp(c->api_server, "https://", 8) != 0)
		return msg_set(m, ERR_USAGE, "--api-server must begin with https://");
	if (curl_global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK || !(api->streams = curl_multi_init()))
		return msg_set(m, ERR_IO, "cannot initialise libcurl");
	if (c->api_server)
		api->server = mem_must_strdup(c->api_server);
	else if (host && port)
		api->server = mem_must_printf(strchr(host, ':') ? "https://[%s]:%s" : "https://%s:%s",
					      host, port);
	else
		return msg_set(m, ERR_USAGE, "outside a pod, the controller needs --api-server");
	api->token_file = mem_must_printf("%s/token", c->account_dir);
	api->ca_file = mem_must_printf("%s/ca.crt", c->account_dir);
	return 0;
}

static int authenticate(const struct kube_api *api, CURL *curl, struct msg *m)
{
	FILE *file = fopen(api->token_file, "re");
	char token[TOKEN_SIZE];

	if (!file)
		return msg_set(m, ERR_ACCESS, "%s: %s", api->token_file, strerror(errno));
	token[fread(token, 1, sizeof(token) - 1, file)] = '\0';
	(void)fclose(file);
	token[strcspn(token, "\r\n")] = '\0';
	/* Only the cluster's authority counts, not those of the system. */
	if (curl_easy_setopt(curl, CURLOPT_CAINFO, api->ca_file) ||
	    curl_easy_setopt(curl, CURLOPT_CAPATH, NULL) ||
	    curl_easy_setopt(curl, CURLOPT_HTTPAUTH, CURLAUTH_BEARER) ||
	    curl_easy_setopt(curl, CURLOPT_XOAUTH2_BEARER, token))
		return msg_set(m, ERR_UNSUPPORTED, "libcurl refuses the certificate or the token");
	return 0;
}

static size_t receive(char *data, size_t size, size_t count, void *ctx)
{
	struct buf *text = ctx;
	size_t before = text->len;

	if (before < ANSWER_MAX)
		buf_add(text, data, size * count);
	return text->len - before;
}

static void receive_into(CURL *curl, struct buf *text, long timeout_s)
{
	curl_easy_setopt(curl, CURLOPT_PROXY, "");
	curl_easy_setopt(curl, CURLOPT_TIMEOUT, timeout_s);
	curl_easy_setopt(curl, CURLOPT_USERAGENT, "paxfs-csi");
	curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, receive);
	curl_easy_setopt(curl, CURLOPT_WRITEDATA, text);
}

static int judge(long status, const json_t *answer, struct msg *m)
{
	const char *why = json_string_value(json_object_get(answer, "message"));

	if (status / 100 == 2 && answer)
		return 0;
	msg_set(m, 0, "HTTP status %ld: %s", status, why ? why : "malformed answer");
	if (why && status == 404)
		return ERR_NOT_FOUND;
	return why && status == 409 ? ERR_CONFLICT : ERR_IO;
}

static int perform(CURL *curl, json_t **answer, struct msg *m)
{
	struct buf text = BUF_INIT;
	json_t *parsed;
	long status = 0;
	CURLcode code;
	int err;

	receive_into(curl, &text, TIMEOUT_S);
	code = curl_easy_perform(curl);
	curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
	parsed = kube_parse((char *)text.data, text.len);
	buf_release(&text);
	err = code ? msg_set(m, ERR_UNREACHABLE, "%s", curl_easy_strerror(code))
		   : judge(status, parsed, m);
	if (!err && answer)
		*answer = parsed;
	else
		json_decref(parsed);
	return err;
}

int kube_request(const struct kube_api *api, const char *method, const char *path, json_t *body,
		 json_t **answer, struct msg *m)
{
	char *url = mem_must_printf("%s%s", api->server, path), *text = json_dumps(body, JSON_COMPACT);
	struct curl_slist *headers = curl_slist_append(
		NULL, strcmp(method, "PATCH") == 0 ? "Content-Type: application/merge-patch+json"
						   : "Content-Type: application/json");
	CURL *curl = curl_easy_init();
	int err = curl && headers && (text || strcmp(method, "GET") == 0)
			  ? authenticate(api, curl, m)
			  : msg_set(m, ERR_NOMEM, "cannot build the request");

	if (!err) {
		curl_easy_setopt(curl, CURLOPT_URL, url);
		curl_easy_setopt(curl, CURLOPT_CUSTOMREQUEST, method);
		curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers);
		if (text)
			curl_easy_setopt(curl, CURLOPT_POSTFIELDS, text);
		err = perform(curl, answer, m);
	}
	if (err)
		msg_wrap(m, err, "%s %s", method, url);
	curl_easy_cleanup(curl);
	curl_slist_free_all(headers);
	json_decref(body);
	free(text);
	mem_free(url);
	return err;
}

int kube_stream_open(const struct kube_api *api, const char *path, struct kube_stream *s, struct msg *m)
{
	char *url = mem_must_printf("%s%s", api->server, path);
	int err;

	*s = (struct kube_stream){.curl = curl_easy_init()};
	err = s->curl ? authenticate(api, s->curl, m) : msg_set(m, ERR_NOMEM, "cannot build a request");
	if (!err) {
		curl_easy_setopt(s->curl, CURLOPT_URL, url);
		curl_easy_setopt(s->curl, CURLOPT_PRIVATE, s);
		/* No stream inherits a dead connection from another. */
		curl_easy_setopt(s->curl, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
		curl_easy_setopt(s->curl, CURLOPT_FORBID_REUSE, 1L);
		curl_easy_setopt(s->curl, CURLOPT_TCP_KEEPALIVE, 1L);
		curl_easy_setopt(s->curl, CURLOPT_TCP_KEEPIDLE, 3L);
		curl_easy_setopt(s->curl, CURLOPT_TCP_KEEPINTVL, 1L);
		receive_into(s->curl, &s->text, STREAM_S);
		if (curl_multi_add_handle(api->streams, s->curl) != CURLM_OK)
			err = msg_set(m, ERR_NOMEM, "cannot start a request");
	}
	if (err)
		curl_easy_cleanup(s->curl);
	mem_free(url);
	return err;
}

void kube_api_wait(const struct kube_api *api, uint64_t ms)
{
	uint64_t now_ms = mono_clock_ns() / NS_PER_MS, end_ms = now_ms + ms;
	int count;

	for (; now_ms < end_ms; now_ms = mono_clock_ns() / NS_PER_MS)
		if (curl_multi_poll(api->streams, NULL, 0, (int)(end_ms - now_ms), NULL) != CURLM_OK ||
		    curl_multi_perform(api->streams, &count) != CURLM_OK)
			logger_die("libcurl cannot serve the watches");
	for (const CURLMsg *done; (done = curl_multi_info_read(api->streams, &count)) != NULL;) {
		char *owner = NULL;
		struct kube_stream *s;

		curl_easy_getinfo(done->easy_handle, CURLINFO_PRIVATE, &owner);
		s = (void *)owner;
		s->ended = true;
		s->code = (int)done->data.result;
	}
}

int kube_stream_close(const struct kube_api *api, struct kube_stream *s, struct msg *m)
{
	long status = 0;

	curl_easy_getinfo(s->curl, CURLINFO_RESPONSE_CODE, &status);
	(void)curl_multi_remove_handle(api->streams, s->curl);
	curl_easy_cleanup(s->curl);
	buf_release(&s->text);
	if (s->code)
		return msg_set(m, ERR_UNREACHABLE, "%s", curl_easy_strerror((CURLcode)s->code));
	if (status != 200)
		return msg_set(m, status == 403 ? ERR_ACCESS : ERR_IO, "HTTP status %ld", status);
	return 0;
}
