"""A plain password is masked if the syntax around it says that it is one."""

import json

import pytest

from tests.support.servers.writing import put
from tests.support.states.documents import instance, resource, state
from tests.support.states.old_states import shown

MASK = "(sensitive value)"
SECRETS = [
    "app --password treetop",
    "app --db-password \\\n  'tree top'",
    "keytool -storepass treetop",
    "agent --api-key treetop --port 443",
    "args:\n  - --password\n  - treetop\n",
    'args: ["--password", "treetop"]',
    "<password>treetop</password>",
    "<name>db.password</name>\n<value>treetop</value>",
    '<add key="DbPassword" value="treetop"/>',
    "define('DB_PASSWORD', 'treetop');",
    "ENV DB_PASSWORD treetop",
    "aws configure set aws_secret_access_key treetop",
    "db.createUser({user:'ann',pwd:'treetop'})",
    "Authorization: Token treetop",
    "curl -H 'X-Api-Key:treetop' example.com",
    "openssl pkcs12 -passin pass:treetop",
    "CREATE USER app WITH PASSWORD 'treetop'",
    "create user 'app'@'%' identified with mysql_native_password by 'treetop'",
    "GRANT ALL ON shop.* TO app IDENTIFIED BY 'treetop'",
    "CREATE USER app IDENTIFIED BY treetop;",
    "execute 'CREATE USER app PASSWORD ''treetop'''",
    "psql -c 'ALTER USER app PASSWORD '\\''treetop'\\'''",
    "select dblink('host=db password=''treetop''')",
    "docker run -e NEO4J_AUTH=neo4j/treetop neo4j",
    "requirepass treetop",
    'echo "masterauth treetop" >> redis.conf',
    "machine example.com login ann password treetop",
    "mysql-server mysql-server/root_password password treetop",
    "host smtp\npassword treetop\nport 587",
    "curl -u ann:treetop https://example.com",
    "curl --user 'ann:treetop' https://example.com",
    "app:treetop@tcp(db:3306)/app",
    "DB=app:treetop@db:5432/app",
    "echo root:treetop | chpasswd",
    "echo 'root:treetop' | sudo chpasswd",
    "chpasswd <<< 'root:treetop'",
    "chpasswd:\n  list: |\n    root:treetop\n",
    "echo treetop | docker login -u ann --password-stdin",
    "mysql -u root -pSummer2024 shop",
    "docker login -u ann -p treetop",
    "sshpass -p treetop ssh db",
    "redis-cli -h cache -a treetop ping",
    "htpasswd -bc users ann treetop",
    "net user Administrator Summer2024",
    'ConvertTo-SecureString "Summer2024" -AsPlainText',
]
HARMLESS = [
    'app --password "$DB_PASSWORD" --token $TOKEN --password-file /run/db',
    "psql --no-password shop",
    "mysql --password --host db",
    "mysql -u root -p shop -P3306",
    "mysql -p$DB_PASSWORD shop",
    "mkdir -p data && docker run -u 1000:1000 -p 80:80 --name mongo -p 27017:27017 mongo",
    "redis-cli -u redis://cache:6379",
    "curl -u ann:$PASSWORD https://example.com",
    "echo $PASSWORD | docker login --password-stdin",
    "CREATE USER app WITH PASSWORD '${password}'",
    "The password of the user, who is identified by name",
    "Password policy",
    "Set password policy",
    'echo "Enter the password "; read answer',
    "user:ann@example.com",
    "shop:v1@sha256:1a2b3c",
    "location / {\n  proxy_pass backend;\n}",
    "<password>${env.PASSWORD}</password><key>name</key>",
    "net user ann /add",
    "CREATE USER app PASSWORD '' VALID UNTIL 'infinity'",
    "login({password:''})",
    "NEO4J_AUTH=none CLIENT_AUTH=require OAUTH=a/b PROXY_AUTH=https://example.com/login",
]


@pytest.fixture(scope="module")
def database(newest_cluster):
    with newest_cluster.clone() as clone:
        yield clone


def stored(database, name, values):
    """Return what shows of each value. Each has its own object, so it must pass the prefilters."""
    found = []
    for number, value in enumerate(values):
        put(database, f"{name}{number}", state(1, resource("a", instance({"a": value}))))
        found.append(shown(database, f"{name}{number}")["a"])
    return found


@pytest.mark.variant
def test_a_text_with_a_password_is_masked(database):
    assert [text for text in stored(database, "text", SECRETS) if text != MASK] == []


def test_a_look_alike_stays_visible(database):
    assert stored(database, "harmless", HARMLESS) == HARMLESS


def test_further_names_and_pairs(database):
    def places(password, login):
        return [
            *({name: password} for name in ("DB_PASSWORD_MAIN", "PASSCODE", "DBPW", "psk")),
            {"BASIC_AUTH": login},
            {"ParameterKey": "DbPassword", "ParameterValue": password},
            {"header_name": "X-Secret", "header_value": password},
            {"http_header_name": "X-Secret", "values": [password]},
            {"name": "external-secrets", "chart": "external-secrets", "values": ["replicas: 2"]},
            {"header_name": "X-Key-Name", "header_value": "shop"},
        ]

    assert stored(database, "name", places("treetop", "ann:treetop")) == places(MASK, MASK)


def test_only_the_argument_of_a_list_is_masked(database):
    def commands(password, login, option):
        return [
            ["app", "--password", password, "--port", "443"],
            ["curl", "-u", login, "example.com"],
            ["mysql", "-h", "db", option, "shop"],
            json.dumps({"command": ["redis-server", "--requirepass", password]}),
        ]

    planted = commands("tree top", "ann:treetop", "-ptreetop")
    assert stored(database, "list", planted) == commands(MASK, MASK, MASK)
