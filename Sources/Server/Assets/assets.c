#include "assets.h"
#include <string.h>

#define FILE_AT(name) if (strcmp(path, name) == 0) { static const unsigned char text[] = {
#define END , 0}; return text; }

const unsigned char *vencejo_asset(const char *path) {
    FILE_AT("Console/actions.js")
#embed "Console/actions.js"
    END
    FILE_AT("Console/api.js")
#embed "Console/api.js"
    END
    FILE_AT("Console/backlogs.js")
#embed "Console/backlogs.js"
    END
    FILE_AT("Console/clients.js")
#embed "Console/clients.js"
    END
    FILE_AT("Console/cluster.js")
#embed "Console/cluster.js"
    END
    FILE_AT("Console/console.css")
#embed "Console/console.css"
    END
    FILE_AT("Console/delivery.js")
#embed "Console/delivery.js"
    END
    FILE_AT("Console/dom.js")
#embed "Console/dom.js"
    END
    FILE_AT("Console/events.js")
#embed "Console/events.js"
    END
    FILE_AT("Console/feed.js")
#embed "Console/feed.js"
    END
    FILE_AT("Console/format.js")
#embed "Console/format.js"
    END
    FILE_AT("Console/icon.svg")
#embed "Console/icon.svg"
    END
    FILE_AT("Console/index.html")
#embed "Console/index.html"
    END
    FILE_AT("Console/main.js")
#embed "Console/main.js"
    END
    FILE_AT("Console/messages.js")
#embed "Console/messages.js"
    END
    FILE_AT("Console/metrics.js")
#embed "Console/metrics.js"
    END
    FILE_AT("Console/overview.js")
#embed "Console/overview.js"
    END
    FILE_AT("Console/partitions.js")
#embed "Console/partitions.js"
    END
    FILE_AT("Console/permissions.js")
#embed "Console/permissions.js"
    END
    FILE_AT("Console/plot.js")
#embed "Console/plot.js"
    END
    FILE_AT("Console/room.js")
#embed "Console/room.js"
    END
    FILE_AT("Console/rooms.js")
#embed "Console/rooms.js"
    END
    FILE_AT("Console/runbook.js")
#embed "Console/runbook.js"
    END
    FILE_AT("Console/tasks.js")
#embed "Console/tasks.js"
    END
    FILE_AT("chat.html")
#embed "chat.html"
    END
    FILE_AT("cluster.toml")
#embed "../../../cluster.toml"
    END
    FILE_AT("outbox.js")
#embed "outbox.js"
    END
    FILE_AT("runbooks.md")
#embed "../../../docs/operations/runbooks.md"
    END
    return NULL;
}
