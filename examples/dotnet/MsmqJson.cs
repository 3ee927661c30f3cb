// Makes System.Text.Json use the members and names that the old program's serializer uses, so that no class needs an
// edit. Copy this file into the new service, and name the assemblies that have the old classes:
//
//     var options = new JsonSerializerOptions().ForXmlSerializer(typeof(Order).Assembly);
//     Order order = JsonSerializer.Deserialize<Order>(body, options);
#nullable enable
using System;
using System.Collections;
using System.Collections.Generic;
using System.Linq;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Runtime.Serialization;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;
using System.Text.RegularExpressions;
using System.Xml.Serialization;

public static class MsmqJson
{
    const BindingFlags Declared = BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.DeclaredOnly;

    // For XmlMessageFormatter and msmqIntegrationBinding.
    public static JsonSerializerOptions ForXmlSerializer(this JsonSerializerOptions options, params Assembly[] assemblies)
    {
        // The schema from xsd.exe has the names of an enumeration, but not its numbers.
        foreach (Type type in TypesOf(assemblies).Where(type => type.IsEnum))
        {
            options.Converters.Insert(0, new JsonStringEnumConverter(new XmlEnumNames(type)).CreateConverter(type, options));
        }
        options.Converters.Add(new JsonStringEnumConverter());
        return Use(options, assemblies, AddXmlMembers, type => Or(type.GetCustomAttribute<XmlTypeAttribute>(false)?.TypeName, type.Name));
    }

    // For DataContractSerializer and netMsmqBinding.
    public static JsonSerializerOptions ForDataContracts(this JsonSerializerOptions options, params Assembly[] assemblies) =>
        Use(options, assemblies, AddDataMembers, type => Or(type.GetCustomAttribute<DataContractAttribute>()?.Name, type.Name));

    // For BinaryMessageFormatter.
    public static JsonSerializerOptions ForBinaryFormatter(this JsonSerializerOptions options, params Assembly[] assemblies) =>
        Use(options, assemblies, AddFields, type => type.ToString());

    static JsonSerializerOptions Use(JsonSerializerOptions options, Assembly[] assemblies, Action<JsonTypeInfo> addMembers, Func<Type, string> nameOf)
    {
        options.NumberHandling |= JsonNumberHandling.AllowNamedFloatingPointLiterals;
        options.Converters.Insert(0, new PlainDictionaries());
        options.TypeInfoResolver = (options.TypeInfoResolver ?? new DefaultJsonTypeInfoResolver()).WithAddedModifier(info =>
        {
            if (info.Kind != JsonTypeInfoKind.Object || !assemblies.Contains(info.Type.Assembly)) return;
            bool hasConstructor = info.Type.GetConstructor(Declared, Type.EmptyTypes) is not null;
            if (!info.Type.IsAbstract)
            {
                info.CreateObject = () => hasConstructor ? Activator.CreateInstance(info.Type, true)! : RuntimeHelpers.GetUninitializedObject(info.Type);
            }
            info.PolymorphismOptions = null;
            foreach (Type derived in TypesOf(assemblies).Where(type => type.IsSubclassOf(info.Type) && !type.IsAbstract))
            {
                (info.PolymorphismOptions ??= new()).DerivedTypes.Add(new(derived, nameOf(derived)));
            }
            info.Properties.Clear();
            addMembers(info);
        });
        return options;
    }

    static void AddXmlMembers(JsonTypeInfo info)
    {
        MemberInfo[] members = [.. Classes(info).SelectMany(PublicMembers).DistinctBy(member => member.Name)];
        MemberInfo? Named(string? name) => members.FirstOrDefault(member => member.Name == name);
        foreach (MemberInfo member in members)
        {
            var xml = new XmlAttributes(member);
            if (xml.XmlIgnore) continue;
            string? element = xml.XmlElements.Count == 1 ? xml.XmlElements[0]?.ElementName : xml.XmlArray?.ElementName;
            string name = xml.XmlText is not null ? "Value"
                : xml.XmlElements.Count > 1 ? (IsCollection(TypeOf(member)) ? "Items" : "Item")
                : Or(element ?? xml.XmlAttribute?.AttributeName, member.Name);
            Add(info, name, member);
            if (Named(xml.XmlChoiceIdentifier?.MemberName) is { } choice) Add(info, name + "ElementName", choice);
            if (Named(member.Name + "Specified") is { } flag && flag.IsDefined(typeof(XmlIgnoreAttribute))) AddSpecified(info, flag);
        }
    }

    // The JSON has the flag of the last member only if that member has no other way to be absent.
    static void AddSpecified(JsonTypeInfo info, MemberInfo flag)
    {
        JsonPropertyInfo member = info.Properties[^1];
        if (member.PropertyType.IsValueType && Nullable.GetUnderlyingType(member.PropertyType) is null) Add(info, member.Name + "Specified", flag);
        else if (member.Set is not null) member.Set += (owner, value) => Setter(flag)?.Invoke(owner, value is not null);
    }

    static void AddDataMembers(JsonTypeInfo info)
    {
        foreach (Type type in Classes(info))
        {
            IEnumerable<MemberInfo> members =
                type.IsDefined(typeof(DataContractAttribute), false) ? type.GetMembers(Declared).Where(it => it.IsDefined(typeof(DataMemberAttribute)))
                : type.IsDefined(typeof(SerializableAttribute), false) ? Fields(type)
                : PublicMembers(type).Where(it => !it.IsDefined(typeof(IgnoreDataMemberAttribute)));
            foreach (MemberInfo member in members)
            {
                Add(info, Or(member.GetCustomAttribute<DataMemberAttribute>()?.Name, SourceName(member)), member);
            }
        }
    }

    static void AddFields(JsonTypeInfo info)
    {
        var uses = new Dictionary<string, int>();
        foreach (FieldInfo field in Classes(info).SelectMany(Fields))
        {
            // The bridge also removes the underscore of a property's field in Visual Basic, and numbers equal names.
            string name = Regex.Replace(SourceName(field), @"^_(?=\p{Lu})", "");
            uses[name] = uses.GetValueOrDefault(name) + 1;
            Add(info, uses[name] == 1 ? name : $"{name}_{uses[name]}", field);
        }
        // Every object names its class, also one of the base class.
        if (!info.Type.IsAbstract) info.PolymorphismOptions?.DerivedTypes.Add(new(info.Type, info.Type.ToString()));
        if (info.PolymorphismOptions is not null) return;
        JsonPropertyInfo reference = info.CreateJsonPropertyInfo(typeof(object), "$ref");
        reference.Set = (_, _) => throw new JsonException("The objects refer to each other in a cycle.");
        info.Properties.Add(reference);
    }

    static void Add(JsonTypeInfo info, string name, MemberInfo member)
    {
        JsonPropertyInfo property = info.CreateJsonPropertyInfo(TypeOf(member), name);
        property.Get = member is FieldInfo field ? field.GetValue : ((PropertyInfo)member).GetValue;
        property.Set = Setter(member);
        if (property.Set is null) property.ObjectCreationHandling = JsonObjectCreationHandling.Populate;
        info.Properties.Add(property);
    }

    static IEnumerable<Type> Classes(JsonTypeInfo info)
    {
        for (Type? type = info.Type; type is not null; type = type.BaseType) yield return type;
    }

    // Both XML serializers take what can be set, and a list that can be filled.
    static IEnumerable<MemberInfo> PublicMembers(Type type) => type.GetMembers(Declared & ~BindingFlags.NonPublic).Where(member => member switch
    {
        FieldInfo field => !field.IsInitOnly || IsList(field.FieldType),
        PropertyInfo { GetMethod.IsPublic: true } it when it.GetIndexParameters() is [] => it.SetMethod is { IsPublic: true } || IsList(it.PropertyType),
        _ => false,
    });

    static IEnumerable<FieldInfo> Fields(Type type) => type.GetFields(Declared).Where(field => !field.IsDefined(typeof(NonSerializedAttribute)));
    static IEnumerable<Type> TypesOf(Assembly[] assemblies) => assemblies.SelectMany(it => it.GetTypes()).Where(type => !type.ContainsGenericParameters);
    static Type TypeOf(MemberInfo member) => member is FieldInfo field ? field.FieldType : ((PropertyInfo)member).PropertyType;
    static Action<object, object?>? Setter(MemberInfo member) => member is FieldInfo field ? field.SetValue : member is PropertyInfo { CanWrite: true } it ? it.SetValue : null;
    static bool IsCollection(Type type) => type != typeof(string) && type.IsAssignableTo(typeof(IEnumerable));
    static bool IsList(Type type) => IsCollection(type) && !type.IsArray;
    static string SourceName(MemberInfo member) => Regex.Replace(member.Name, "^<(.+)>k__BackingField$", "$1");
    static string Or(string? given, string fallback) => string.IsNullOrEmpty(given) ? fallback : given;

    // MassTransit's converter ignores the case of keys, and cannot fill a read-only dictionary. Its headers still need it.
    sealed class PlainDictionaries : JsonConverterFactory
    {
        public override bool CanConvert(Type type) => type.GenericTypeArguments is [var key, var value] && key == typeof(string)
            && value != typeof(object) && type.IsAssignableFrom(typeof(Dictionary<,>).MakeGenericType(key, value));
        public override JsonConverter CreateConverter(Type type, JsonSerializerOptions options) => JsonSerializerOptions.Default.GetConverter(type);
    }

    sealed class XmlEnumNames(Type type) : JsonNamingPolicy
    {
        public override string ConvertName(string name) => Or(type.GetField(name)?.GetCustomAttribute<XmlEnumAttribute>()?.Name, name);
    }
}
