openapi: 3.1.0
info: {title: Vencejo's HTTP API, version: 0.7.0, description: See docs/reference/http-api.md for details. An
    error may also be returned with status 200.}
servers:
- {url: 'http://localhost:8000'}
security:
- key: []
- {}
paths:
  /api/publish:
    post:
      operationId: publish
      summary: Publishes a message to a room, immediately or at a scheduled time.
      description: With ?channel=ROOM and a binary content type such as application/msgpack, the body is the message.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [channel]
              additionalProperties: false
              properties:
                channel: {$ref: '#/components/schemas/Room'}
                data: {description: 'The message: any JSON.'}
                b64data: {type: string, description: 'A binary payload in base64, instead of data.'}
                idempotency_key: {type: string, description: Retries with the same key take effect once., maxLength: 255}
                ttl_ms: {type: integer, description: Milliseconds after which the message is no longer delivered.,
                  minimum: 0}
                tags:
                  type: object
                  additionalProperties: {type: string}
                producer:
                  type: object
                  required: [id, epoch, seq]
                  properties:
                    id: {type: string}
                    epoch: {type: integer, minimum: 0}
                    seq: {type: integer, minimum: 0}
                publish_at: {type: string, format: date-time, description: Publishes at this time.}
                publish_at_ms: {type: integer, description: 'Publishes at this time, in Unix milliseconds.',
                  minimum: 0}
                delay_ms: {type: integer, description: Publishes after this many milliseconds., minimum: 0}
                schedule_id: {type: string, description: 'Identifies a scheduled message, replacing any with the same
                    id.', maxLength: 255}
                user: {type: string, description: Publishes in this user's name.}
                info: {description: 'With user: what readers see as conn_info.'}
                exclude_client: {type: string, description: The id of a connection that does not get the message.}
                skip_history: {type: boolean, description: Delivers the message without storing it.}
                version: {type: integer, description: The message is dropped unless this has risen., minimum: 0}
                version_epoch: {type: string, description: Versions of different epochs are not compared.}
                delta: {type: boolean, description: Ignored.}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result: {$ref: '#/components/schemas/Published'}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/broadcast:
    post:
      operationId: broadcast
      summary: Publishes one message to several rooms.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [channels]
              additionalProperties: false
              properties:
                channels:
                  type: array
                  items: {$ref: '#/components/schemas/Room'}
                  maxItems: 1000
                data: {description: 'The message: any JSON.'}
                b64data: {type: string, description: 'A binary payload in base64, instead of data.'}
                idempotency_key: {type: string, description: Retries with the same key take effect once., maxLength: 255}
                ttl_ms: {type: integer, description: Milliseconds after which the message is no longer delivered.,
                  minimum: 0}
                tags:
                  type: object
                  additionalProperties: {type: string}
                producer:
                  type: object
                  required: [id, epoch, seq]
                  properties:
                    id: {type: string}
                    epoch: {type: integer, minimum: 0}
                    seq: {type: integer, minimum: 0}
                publish_at: {type: string, format: date-time, description: Publishes at this time.}
                publish_at_ms: {type: integer, description: 'Publishes at this time, in Unix milliseconds.',
                  minimum: 0}
                delay_ms: {type: integer, description: Publishes after this many milliseconds., minimum: 0}
                schedule_id: {type: string, description: 'Identifies a scheduled message, replacing any with the same
                    id.', maxLength: 255}
                user: {type: string, description: Publishes in this user's name.}
                info: {description: 'With user: what readers see as conn_info.'}
                exclude_client: {type: string, description: The id of a connection that does not get the message.}
                skip_history: {type: boolean, description: Delivers the message without storing it.}
                version: {type: integer, description: The message is dropped unless this has risen., minimum: 0}
                version_epoch: {type: string, description: Versions of different epochs are not compared.}
                delta: {type: boolean, description: Ignored.}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result:
                    type: object
                    properties:
                      responses:
                        type: array
                        items:
                          type: object
                          properties:
                            result: {$ref: '#/components/schemas/Published'}
                            error: {$ref: '#/components/schemas/Error'}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/batch:
    post:
      operationId: batch
      summary: Runs several calls in one request.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [commands]
              additionalProperties: false
              properties:
                commands:
                  type: array
                  items: {type: object, additionalProperties: true, description: 'A method name with its request body.'}
                  maxItems: 1000
                parallel: {type: boolean}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  replies:
                    type: array
                    items: {type: object, additionalProperties: true,
                      description: 'The method''s name with its result, or an error.'}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/history:
    post:
      operationId: history
      summary: Reads a page of a room's messages.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [channel]
              additionalProperties: false
              properties:
                channel: {$ref: '#/components/schemas/Room'}
                limit: {type: integer, description: -1 selects the maximum page size., minimum: -1}
                since: {$ref: '#/components/schemas/Position'}
                reverse: {type: boolean}
                tf: {type: object, additionalProperties: true, description: A filter on the messages' tags.}
                folded: {type: boolean, description: 'Return each message once, with its changes applied.'}
                offset: {type: integer, description: Return only the message with this offset., minimum: 0}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result:
                    type: object
                    properties:
                      publications:
                        type: array
                        items: {$ref: '#/components/schemas/Publication'}
                      epoch: {type: string}
                      offset: {type: integer, minimum: 0}
                      next: {type: integer, description: The offset at which a filtered history continues.}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/message_edit:
    post:
      operationId: message_edit
      summary: Replaces a message's data.
      description: Requires an API key and an editable namespace. The result's offset is the message's new version.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [channel, offset]
              additionalProperties: false
              properties:
                channel: {$ref: '#/components/schemas/Room'}
                offset: {type: integer, description: Where the message was published., minimum: 1}
                data: {description: 'The new data: any JSON.'}
                b64data: {type: string, description: 'Bytes in base64, instead of data.'}
                new_tags:
                  type: object
                  description: Replaces all tags of the message.
                  additionalProperties: {type: string}
                expected_version: {type: integer, description: Fail unless the message has this version., minimum: 0}
                epoch: {type: string, description: Fail unless the room has this epoch.}
                idempotency_key: {type: string, maxLength: 255}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result: {$ref: '#/components/schemas/Published'}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/message_append:
    post:
      operationId: message_append
      summary: Appends to a message's data.
      description: Requires an API key and an editable namespace. The result's offset is the message's new version.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [channel, offset]
              additionalProperties: false
              properties:
                channel: {$ref: '#/components/schemas/Room'}
                offset: {type: integer, description: Where the message was published., minimum: 1}
                data: {description: 'A string, for a message that is a JSON string.'}
                b64data: {type: string, description: 'Bytes in base64, instead of data.'}
                new_tags:
                  type: object
                  description: Replaces all tags of the message.
                  additionalProperties: {type: string}
                expected_version: {type: integer, description: Fail unless the message has this version., minimum: 0}
                epoch: {type: string, description: Fail unless the room has this epoch.}
                idempotency_key: {type: string, maxLength: 255}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result: {$ref: '#/components/schemas/Published'}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/message_remove:
    post:
      operationId: message_remove
      summary: Replaces a message with a marker.
      description: Requires an API key and an editable namespace. The result's offset is the message's new version.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [channel, offset]
              additionalProperties: false
              properties:
                channel: {$ref: '#/components/schemas/Room'}
                offset: {type: integer, description: Where the message was published., minimum: 1}
                expected_version: {type: integer, description: Fail unless the message has this version., minimum: 0}
                epoch: {type: string, description: Fail unless the room has this epoch.}
                idempotency_key: {type: string, maxLength: 255}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result: {$ref: '#/components/schemas/Published'}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/message_erase:
    post:
      operationId: message_erase
      summary: Erases a message and its changes for good.
      description: Requires an API key. The message is no longer served, and then leaves every node's disk.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [channel, offset]
              additionalProperties: false
              properties:
                channel: {$ref: '#/components/schemas/Room'}
                offset: {type: integer, description: Where the message was published., minimum: 1}
                epoch: {type: string, description: Fail unless the room has this epoch.}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result:
                    type: object
                    properties:
                      complete: {type: boolean, description: The message and its copies have left every node's files.}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/history_remove:
    post:
      operationId: history_remove
      summary: Removes all messages of a room.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [channel]
              additionalProperties: false
              properties:
                channel: {$ref: '#/components/schemas/Room'}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result:
                    type: object
                    properties:
                      removed: {type: integer, minimum: 0}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/unread:
    post:
      operationId: unread
      summary: Counts what a user has not read, in named rooms or in all rooms under a prefix.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [user]
              additionalProperties: false
              properties:
                user: {type: string}
                channels:
                  type: array
                  items: {$ref: '#/components/schemas/Room'}
                  maxItems: 1000
                prefix: {type: string, description: 'The beginning of the names, instead of channels.'}
                cursor: {type: string, description: From the previous page of a prefix.}
                tf: {description: Counts only the messages that pass this filter.}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result:
                    type: object
                    properties:
                      channels:
                        type: array
                        items:
                          type: object
                          required: [channel]
                          properties:
                            channel: {$ref: '#/components/schemas/Room'}
                            epoch: {type: string}
                            offset: {type: integer, description: That of the room's last publication., minimum: 0}
                            marker: {type: integer, description: The offset up to which the user has read., minimum: 0}
                            unread: {type: integer, minimum: 0}
                            capped: {type: boolean, description: There may be more unread messages.}
                            num_clients: {type: integer, minimum: 0}
                            num_users: {type: integer, minimum: 0}
                            error: {$ref: '#/components/schemas/Error'}
                      cursor: {type: string, description: Present if more rooms follow.}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/mark_read:
    post:
      operationId: mark_read
      summary: Moves a user's read marker forward.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [user, channel]
              additionalProperties: false
              properties:
                user: {type: string}
                channel: {$ref: '#/components/schemas/Room'}
                offset: {type: integer, description: By default the room's last offset., minimum: 0}
                epoch: {type: string, description: Refuses the call if the room has another epoch.}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result:
                    type: object
                    properties:
                      epoch: {type: string}
                      marker: {type: integer, minimum: 0}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/presence:
    post:
      operationId: presence
      summary: Lists a room's members.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [channel]
              additionalProperties: false
              properties:
                channel: {$ref: '#/components/schemas/Room'}
                limit: {type: integer, minimum: 0}
                cursor: {type: string}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result:
                    type: object
                    properties:
                      presence:
                        type: object
                        additionalProperties: {$ref: '#/components/schemas/Client'}
                      cursor: {type: string}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/presence_stats:
    post:
      operationId: presence_stats
      summary: Counts a room's members.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [channel]
              additionalProperties: false
              properties:
                channel: {$ref: '#/components/schemas/Room'}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result:
                    type: object
                    properties:
                      num_clients: {type: integer, minimum: 0}
                      num_users: {type: integer, minimum: 0}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/scheduled:
    post:
      operationId: scheduled
      summary: Lists a room's scheduled messages.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [channel]
              additionalProperties: false
              properties:
                channel: {$ref: '#/components/schemas/Room'}
                limit: {type: integer, minimum: 0, maximum: 1000}
                cursor: {type: string}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result:
                    type: object
                    properties:
                      messages:
                        type: array
                        items:
                          type: object
                          properties:
                            schedule_id: {type: string}
                            publish_at_ms: {type: integer, minimum: 0}
                            data: {description: Any JSON.}
                            b64data: {type: string}
                            tags:
                              type: object
                              additionalProperties: {type: string}
                      total: {type: integer, minimum: 0}
                      cursor: {type: string}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/unschedule:
    post:
      operationId: unschedule
      summary: Cancels a scheduled message.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [channel, schedule_id]
              additionalProperties: false
              properties:
                channel: {$ref: '#/components/schemas/Room'}
                schedule_id: {type: string}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result:
                    type: object
                    properties:
                      cancelled: {type: boolean, description: False if no such message was pending.}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/subscribe:
    post:
      operationId: subscribe
      summary: Subscribes connections to a room.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [channel]
              additionalProperties: false
              properties:
                user: {type: string}
                client: {type: string, description: The id of a connection.}
                channel: {$ref: '#/components/schemas/Room'}
                info: {description: Client info shown to others in this room.}
                data: {description: Data sent to the client with the subscription.}
                b64info: {type: string}
                b64data: {type: string}
                expire_at: {type: integer, description: 'Unix seconds. 0 or omitted means never.', minimum: 0}
                recover_since: {$ref: '#/components/schemas/Position'}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result: {$ref: '#/components/schemas/Counted'}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/unsubscribe:
    post:
      operationId: unsubscribe
      summary: Unsubscribes connections from a room.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [channel]
              additionalProperties: false
              properties:
                user: {type: string}
                client: {type: string, description: The id of a connection.}
                channel: {$ref: '#/components/schemas/Room'}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result: {$ref: '#/components/schemas/Counted'}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/disconnect:
    post:
      operationId: disconnect
      summary: Closes connections.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                user: {type: string}
                client: {type: string, description: The id of a connection.}
                channel: {$ref: '#/components/schemas/Room'}
                address: {type: string}
                whitelist:
                  type: array
                  items: {type: string}
                  maxItems: 1000
                disconnect:
                  type: object
                  properties:
                    code: {type: integer, minimum: 0, maximum: 4999}
                    reason: {type: string, maxLength: 123}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result: {$ref: '#/components/schemas/Counted'}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/refresh:
    post:
      operationId: refresh
      summary: Changes when the connections' tokens expire.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                user: {type: string}
                client: {type: string, description: The id of a connection.}
                expired: {type: boolean}
                expire_at: {type: integer, description: 'Unix seconds. 0 or omitted means never.', minimum: 0}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result: {$ref: '#/components/schemas/Counted'}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/revoke:
    post:
      operationId: revoke
      summary: Disconnects a user, and refuses the tokens that were issued to her so far.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [user]
              additionalProperties: false
              properties:
                user: {type: string}
                for: {type: string, description: 'How long the revocation lasts, such as 1h. By default forever.'}
                undo: {type: boolean, description: Lifts the revocation.}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result:
                    type: object
                    properties:
                      unreached:
                        type: array
                        items: {type: string}
                        description: Nodes that have not confirmed it yet.
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/connections:
    post:
      operationId: connections
      summary: Lists connections.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                user: {type: string}
                client: {type: string, description: The id of a connection.}
                channel: {$ref: '#/components/schemas/Room'}
                address: {type: string}
                sort:
                  type: string
                  enum: [age, lag, rooms, user, id]
                cursor: {type: string, description: Empty for the first page of a list by id.}
                limit: {type: integer, minimum: 0, maximum: 10000}
                expression: {type: string, maxLength: 0}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result:
                    type: object
                    properties:
                      connections:
                        type: object
                        additionalProperties: {$ref: '#/components/schemas/Connection'}
                      total: {type: integer, minimum: 0}
                      cursor: {type: string, description: Where the next page starts. Absent on the last page.}
                      unreached:
                        type: array
                        items: {type: string}
                        description: Nodes that did not respond.
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/channels:
    post:
      operationId: channels
      summary: Lists the rooms that WebSocket clients are in.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                pattern: {type: string}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result:
                    type: object
                    properties:
                      channels:
                        type: object
                        additionalProperties:
                          type: object
                          properties:
                            num_clients: {type: integer, minimum: 0}
                      unreached:
                        type: array
                        items: {type: string}
                        description: Nodes that did not respond.
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/info:
    post:
      operationId: info
      summary: Lists the nodes.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties: {}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result:
                    type: object
                    properties:
                      nodes:
                        type: array
                        items:
                          type: object
                          properties:
                            uid: {type: string}
                            name: {type: string}
                            version: {type: string}
                            num_clients: {type: integer, minimum: 0}
                            num_users: {type: integer, minimum: 0}
                            num_channels: {type: integer, minimum: 0}
                            num_subs: {type: integer, minimum: 0}
                            uptime: {type: integer, description: Seconds., minimum: 0}
                      unreached:
                        type: array
                        items: {type: string}
                        description: Nodes that did not respond.
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/report:
    post:
      operationId: report
      summary: Returns a room's delivery statistics.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [channel]
              additionalProperties: false
              properties:
                channel: {$ref: '#/components/schemas/Room'}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result:
                    type: object
                    properties:
                      published: {type: integer, minimum: 0}
                      delivered: {type: integer, minimum: 0}
                      acknowledged: {type: integer, minimum: 0}
                      repeated: {type: integer, minimum: 0}
                      given_up: {type: integer, minimum: 0}
                      num_clients: {type: integer, minimum: 0}
                      unreached: {type: array, items: {type: string}}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/map_publish:
    post:
      operationId: map_publish
      summary: Sets a row in a keyed room.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [channel, key]
              additionalProperties: false
              properties:
                channel: {$ref: '#/components/schemas/Room'}
                key: {type: string, minLength: 1, maxLength: 255}
                expected_position: {$ref: '#/components/schemas/ExpectedPosition'}
                data: {description: 'The value: any JSON.'}
                b64data: {type: string, description: 'A binary payload in base64, instead of data.'}
                key_mode: {type: string, enum: [if_new, if_exists]}
                ttl_ms: {type: integer, description: Milliseconds after which the key is removed., minimum: 0}
                tags: {type: object, additionalProperties: {type: string}}
                idempotency_key: {type: string, maxLength: 255}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result: {$ref: '#/components/schemas/Changed'}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/map_remove:
    post:
      operationId: map_remove
      summary: Removes a row in a keyed room.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [channel, key]
              additionalProperties: false
              properties:
                channel: {$ref: '#/components/schemas/Room'}
                key: {type: string, minLength: 1, maxLength: 255}
                expected_position: {$ref: '#/components/schemas/ExpectedPosition'}
                idempotency_key: {type: string, maxLength: 255}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result: {$ref: '#/components/schemas/Changed'}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/map_read_state:
    post:
      operationId: map_read_state
      summary: Reads a page of a keyed room's table, or one key.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [channel]
              additionalProperties: false
              properties:
                channel: {$ref: '#/components/schemas/Room'}
                limit: {type: integer}
                cursor: {type: string, description: From the previous page's result.}
                key: {type: string}
                revision_epoch: {type: string, description: The read fails if the room has another epoch.}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result:
                    type: object
                    properties:
                      entries: {type: array, items: {$ref: '#/components/schemas/Publication'}}
                      offset: {type: integer, minimum: 0}
                      epoch: {type: string}
                      cursor: {type: string, description: Omitted on the last page.}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/map_read_stream:
    post:
      operationId: map_read_stream
      summary: Reads the changes of a keyed room.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [channel]
              additionalProperties: false
              properties:
                channel: {$ref: '#/components/schemas/Room'}
                limit: {type: integer}
                since: {$ref: '#/components/schemas/Position'}
                reverse: {type: boolean}
                since_offset: {type: integer, minimum: 0}
                since_epoch: {type: string}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result:
                    type: object
                    properties:
                      publications: {type: array, items: {$ref: '#/components/schemas/Publication'}}
                      entries: {type: array, items: {$ref: '#/components/schemas/Publication'}}
                      offset: {type: integer, minimum: 0}
                      epoch: {type: string}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/map_stats:
    post:
      operationId: map_stats
      summary: Counts the rows in a keyed room.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [channel]
              additionalProperties: false
              properties:
                channel: {$ref: '#/components/schemas/Room'}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result:
                    type: object
                    properties:
                      num_keys: {type: integer, minimum: 0}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/map_clear:
    post:
      operationId: map_clear
      summary: Removes all rows in a keyed room.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [channel]
              additionalProperties: false
              properties:
                channel: {$ref: '#/components/schemas/Room'}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result:
                    type: object
                    properties:
                      num_keys: {type: integer, minimum: 0}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
  /api/webhook_retry:
    post:
      operationId: webhook_retry
      summary: Retries a webhook's dead letters.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [name]
              additionalProperties: false
              properties:
                name: {type: string}
      responses:
        '200':
          description: The result.
          content:
            application/json:
              schema:
                type: object
                properties:
                  result: {type: object}
                  error: {$ref: '#/components/schemas/Error'}
        default: {$ref: '#/components/responses/Refusal'}
components:
  securitySchemes:
    key: {type: apiKey, in: header, name: X-API-Key}
  responses:
    Refusal:
      description: The call failed.
      content:
        application/json:
          schema:
            type: object
            required: [error]
            properties:
              error: {$ref: '#/components/schemas/Error'}
  schemas:
    Room: {type: string, description: The name of a room., minLength: 1}
    Position:
      type: object
      properties:
        offset: {type: integer, minimum: 0}
        epoch: {type: string}
    Error:
      type: object
      required: [code, message]
      properties:
        code: {type: integer, minimum: 0}
        message: {type: string}
        temporary: {type: boolean}
        reason: {type: string, description: Why a change to a message was refused.}
    Published:
      type: object
      properties:
        offset: {type: integer, minimum: 0}
        epoch: {type: string}
        duplicate: {type: boolean}
        schedule_id: {type: string}
        publish_at_ms: {type: integer, minimum: 0}
    ExpectedPosition:
      type: object
      description: Change the row only if it was last set at this position. Offset 0 means that it must not exist.
      required: [offset]
      additionalProperties: false
      properties:
        offset: {type: integer, minimum: 0}
        epoch: {type: string}
    Changed:
      type: object
      properties:
        offset: {type: integer, minimum: 0}
        epoch: {type: string}
        suppressed: {type: boolean, description: Nothing was changed.}
        suppress_reason: {type: string, enum: [key_exists, key_not_found, position_mismatch, idempotency]}
    Counted:
      type: object
      properties:
        num_clients: {type: integer, description: The number of affected connections., minimum: 0}
        unreached:
          type: array
          items: {type: string}
          description: Nodes that did not respond.
    Client:
      type: object
      properties:
        user: {type: string}
        client: {type: string}
        conn_info: {description: Any JSON.}
        chan_info: {description: Any JSON.}
        data: {description: Data set by the member.}
    Publication:
      type: object
      properties:
        data: {description: Any JSON.}
        b64data: {type: string}
        offset: {type: integer, minimum: 0}
        time: {type: integer, minimum: 0}
        id: {type: string}
        tags:
          type: object
          additionalProperties: {type: string}
        key: {type: string}
        removed: {type: boolean}
        change:
          type: object
          description: The publication changes an earlier message, or is a message with its changes applied.
          properties:
            kind: {type: string, enum: [edit, append, remove, folded]}
            message: {type: integer, description: Where the message was published., minimum: 1}
            version: {type: integer, minimum: 1}
            new_tags: {type: boolean, description: The publication's tags replace those of the message.}
            changed_at: {type: integer, description: 'When a folded message was last changed, in milliseconds.'}
            changed_by: {type: string, enum: [sender, backend]}
        info: {$ref: '#/components/schemas/Client'}
    Connection:
      type: object
      properties:
        user: {type: string}
        transport: {type: string}
        protocol:
          type: string
          enum: [json, protobuf, plain, pusher, events, streams]
        node: {type: string}
        shard: {type: integer, minimum: 0}
        address: {type: string}
        connected_at_ms: {type: integer, minimum: 0}
        last_heard_at_ms: {type: integer, minimum: 0}
        connection_id: {type: string}
        user_id: {type: string}
        backend_routing_key: {type: string, description: 'The node and shard, as in n1/0.'}
        last_ping: {type: integer, minimum: 0}
        lag_bytes: {type: integer, minimum: 0}
        ping_ms: {type: integer, minimum: 0, description: Round trip of the last ping. Absent before the first pong.}
        roles:
          type: array
          items: {type: string}
        conn_info: {description: Any JSON.}
        state:
          type: object
          properties:
            channels:
              type: object
              additionalProperties: {type: object}
