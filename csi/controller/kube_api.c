#include "csi/controller/kube_api.h"

#include <curl/curl.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/mem.h"
#include "csi/controller/kube_object.h"

#define TIMEOUT_S  30L
#define TOKEN_SIZE 16384u
#define ANSWER_MAX (256u << 20) /* bytes; a listed object has about 2 KiB */

int kube_api_open(struct kube_api *api, const struct csi_config *c, struct msg *m)
{
	const char *host = getenv("KUBERNETES_SERVICE_HOST");
	const char *port = getenv("KUBERNETES_SERVICE_PORT");

	if (c->api_server && strncmp(c->api_server, "https://", 8) != 0)
		return msg_set(m, ERR_USAGE, "--api-server must begin with https://");
	if (curl_global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK)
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

	curl_easy_setopt(curl, CURLOPT_PROXY, "");
	curl_easy_setopt(curl, CURLOPT_TIMEOUT, TIMEOUT_S);
	curl_easy_setopt(curl, CURLOPT_USERAGENT, "paxfs-csi");
	curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, receive);
	curl_easy_setopt(curl, CURLOPT_WRITEDATA, &text);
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
