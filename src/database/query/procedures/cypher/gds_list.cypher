CALL () {
  CALL dbms.procedures() YIELD name, description, signature RETURN name, description, signature, 'procedure' AS type
  UNION ALL
  CALL dbms.functions() YIELD name, description, signature RETURN name, description, signature, 'function' AS type
}
FILTER name STARTS WITH 'gds.' AND name CONTAINS part
RETURN name, description, signature, type ORDER BY name
